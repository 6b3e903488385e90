apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: weft
  namespace: weft-system
  labels: {app.kubernetes.io/name: weft}
spec:
  groups:
    - name: weft
      # Rules aggregate over replicas, because a node can move from one to another.
      rules:
        - alert: WeftNodeUnreachable
          expr: max by (node) (weft_node_connected) == 0
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "weft cannot reach the Open vSwitch of {{ $labels.node }}."
            description: "The node gets no changes, and new pods there get no network. Run: kubectl weft status"
        - alert: WeftNodeBehind
          expr: max by (node) (weft_node_behind_seconds) > 60 and max by (node) (weft_node_connected) == 1
          for: 1m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.node }} has not acknowledged a change for a minute."
            description: "It forwards by outdated flows. Run: kubectl weft nodes"
        - alert: WeftConntrackFull
          expr: max by (node) (weft_node_conntrack_entries / weft_node_conntrack_limit) >= 0.9
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "The conntrack table of {{ $labels.node }} is at least 90 % full."
            description: "A full table drops new connections. Run: kubectl weft status"
        - alert: WeftNotEncrypted
          expr: max by (node) (weft_node_encrypted) == 0
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "Encryption is wanted, but {{ $labels.node }} does not encrypt."
            description: "Its tunnels are still plain, or carry nothing. Run: kubectl weft status"
        - alert: WeftEncryptionFails
          expr: max by (node) (weft_node_silent_peers) > 0
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "No encrypted packet of some nodes arrives at {{ $labels.node }}."
            description: "A firewall blocks IPsec, or a certificate is refused. Run: kubectl weft status"
        - alert: WeftFlowsRefused
          expr: max by (node) (weft_node_flows_refused) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "The switch of {{ $labels.node }} refuses flows."
            description: "The objects behind these flows do not work there. Run: kubectl weft status"
        - alert: WeftFlowsChangedByOthers
          expr: sum by (node) (increase(weft_node_flows_repaired_total[1h])) > 0
          labels: {severity: warning}
          annotations:
            summary: "Another program has changed flows on {{ $labels.node }}."
            description: "weft has restored them. Run: kubectl weft changes {{ $labels.node }}"
        - alert: WeftDropsRising
          expr: sum by (node, reason) (rate(weft_node_dropped_packets_total[10m])) > 1 and sum by (node, reason) (rate(weft_node_dropped_packets_total[10m])) > 10 * sum by (node, reason) (rate(weft_node_dropped_packets_total[1h] offset 1d))
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.node }} drops ten times as many packets as yesterday."
            description: "The reason is {{ $labels.reason }}. Run: kubectl weft drops {{ $labels.node }} --sample"
        - alert: WeftAnswersLimited
          expr: sum by (kind) (rate(weft_controller_packets_total{outcome="limited"}[2m])) > 0
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "Switches limit packets of the kind {{ $labels.kind }}."
            description: "Some clients wait instead of getting an error, often at a Service without endpoints. For dhcp and dns, a port sends too many requests. Run: kubectl weft status"
        - alert: WeftChangesSlow
          expr: histogram_quantile(0.99, sum by (le) (rate(weft_change_duration_seconds_bucket[10m]))) > 5
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "Changes take more than 5 s to reach the nodes."
            description: "Services and policies follow late. Run: kubectl weft changes"
        - alert: WeftPodsStartSlowly
          expr: histogram_quantile(0.99, sum by (le) (rate(weft_pod_attach_duration_seconds_bucket[10m]))) > 5
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "Pods wait more than 5 s for their flows."
            description: "A node or the controller is overloaded. Run: kubectl weft changes attached"
        - alert: WeftObjectsRefused
          expr: max by (kind) (weft_problems{kind!~"no_endpoints|migration"}) > 0
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "weft cannot carry out objects of the kind {{ $labels.kind }}."
            description: "Each problem names its field and a remedy. Run: kubectl weft status"
        - alert: WeftAddressesLow
          expr: max by (family) (weft_addresses_used / weft_addresses) > 0.9
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "Nodes have more than 90 % of the {{ $labels.family }} pod addresses."
            description: "Pods on further nodes may get none. Run: kubectl weft nodes"
        - alert: WeftAddressUnheld
          expr: sum(weft_announced_addresses{holder=~"unheld|several"}) > 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "No node announces an address, or several do."
            description: "Clients outside the cluster may not reach it. Run: kubectl weft doctor"
        - alert: WeftFailoversRepeat
          expr: sum(increase(weft_failovers_total[15m])) > 10
          labels: {severity: warning}
          annotations:
            summary: "Addresses keep moving between nodes."
            description: "A node or its network loses packets, or its switch is overloaded. Run: kubectl weft changes"
        - alert: WeftBgpPeerDown
          expr: max by (peer) (weft_bgp_session_up) == 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "No replica has a BGP session with {{ $labels.peer }}."
            description: "The router removes the cluster's routes after two minutes. Run: kubectl weft status"
        - alert: WeftBgpSessionFlaps
          expr: sum by (peer) (increase(weft_bgp_session_starts_total[15m])) > 10
          labels: {severity: warning}
          annotations:
            summary: "The BGP sessions with {{ $labels.peer }} keep restarting."
            description: "The network loses packets, or the timers are too short. Run: kubectl weft status"
        - alert: WeftBlind
          expr: weft_source_connected == 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "A replica of weft cannot read the API server."
            description: "Its nodes keep their flows, and get no changes. Run: kubectl weft status"
        - alert: WeftCertificateExpires
          expr: min by (authority) (weft_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
          for: 15m
          labels: {severity: critical}
          annotations:
            summary: "A certificate of the {{ $labels.authority }} expires within 7 days."
            description: "After that, weft cannot connect to nodes. Run: kubectl weft doctor"
        - alert: WeftAbsent
          expr: absent(weft_source_connected)
          for: 10m
          labels: {severity: critical}
          annotations:
            summary: "No replica of weft reports metrics."
            description: "No other alert of weft can fire. Run: kubectl get pods -n weft-system"
