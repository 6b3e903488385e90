# The kinds of cluster that weft knows. The chart, make install and weft check all read this table.
#
# name        Value of `profile`.
# title       Name in sentences.
# signs       weft check chooses the first profile of which the cluster has a sign: a part of the
#             server's `version`; a `label`, a part of the `system` or of the `providerID` of a Node;
#             a `configMap` in kube-system; or `hosted`, if no Node belongs to the control plane.
# values      Defaults for values of the chart. Few are needed: weft finds the API server and the
#             folders of the container runtime by itself.
# objects     More objects to install.
# services    The usual Service networks, for a cluster that does not name its own.
# arguments   Annotation of Nodes with the command line of their Kubernetes, if that program has a
#             built-in network and kube-proxy.
# network     How to get such a cluster without a pod network.
# kubeProxy   How to get it without kube-proxy.
# dns         How to get the cluster's DNS, if it can be missing.
# balancer    The part that `--disable` in `arguments` must name if weft has a pool.
# lowestAddress  The remedy, if nodes take the lowest address of any interface as their own.
# caveats     Facts that weft check cannot read from the API server, and reports as warnings.
profiles:
  - name: kind
    title: kind
    signs: {providerID: "kind://"}
    values:
      # A node that is a container may lack the kernel module.
      config.datapath: netdev
      # The switches share a machine, and a busy one would seem dead.
      config.watchInterval: "1000"
    network: "Create the cluster with disableDefaultCNI: true."
    kubeProxy: "Create the cluster with kubeProxyMode: none."
  - name: rke2
    title: RKE2
    signs: {version: +rke2}
    values:
      config.dnsService: kube-system/rke2-coredns-rke2-coredns
    services: [10.43.0.0/16]
    network: "Set cni: none in /etc/rancher/rke2/config.yaml."
    kubeProxy: "Set disable-kube-proxy: true in /etc/rancher/rke2/config.yaml."
  - name: k3s
    title: k3s
    signs: {version: +k3s}
    services: [10.43.0.0/16]
    arguments: k3s.io/node-args
    balancer: servicelb
    network: Start the servers with --flannel-backend=none --disable-network-policy.
    kubeProxy: Start the servers with --disable-kube-proxy.
  - name: microk8s
    title: MicroK8s
    signs: {label: microk8s.io/cluster}
    services: [10.152.183.0/24]
    network: Delete the objects of /var/snap/microk8s/current/args/cni-network/cni.yaml, and remove that file and Calico's conflist on each node.
    caveats:
      - A new address of the host, such as that of weft0, restarts all containers. First create the file /var/snap/microk8s/current/var/lock/no-cert-reissue on each node.
      - kube-proxy is a part of the service kubelite, and runs on every node. It holds port 10256, so weft's pods for health checks cannot start.
  - name: talos
    title: Talos
    signs: {system: Talos}
    values:
      # /etc is read-only.
      hostPaths.openvswitchDatabase: /var/lib/openvswitch
    network: Remove the document KubeFlannelCNIConfig from the machine configuration. Before Talos 1.14, set cluster.network.cni.name to none.
    kubeProxy: Disable it in the document KubeProxyConfig of the machine configuration. Before Talos 1.14, set cluster.proxy.disabled to true.
    lowestAddress: Before you install, set the kubelet's nodeIP.validSubnets and etcd's advertisedSubnets to the nodes' network in the machine configuration.
  - name: openshift
    title: OpenShift
    signs: {label: node.openshift.io/os_id}
    values:
      # The nodes run their own Open vSwitch, and the runtime calls Multus, which calls the network.
      openvswitch.install: false
      config.cniConfDir: /run/multus/cni/net.d
      config.dnsService: openshift-dns/dns-default
      # The server of the nodes' Ignition configuration, and the cloud's metadata service.
      config.blockedForPods: 22623,22624,169.254.169.254
    objects:
      - apiVersion: rbac.authorization.k8s.io/v1
        kind: RoleBinding
        metadata: {name: weft-privileged, namespace: weft-system, labels: {app.kubernetes.io/name: weft}}
        roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:openshift:scc:privileged"}
        subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:serviceaccounts:weft-system"}]
    services: [172.30.0.0/16]
    network: Install the cluster with a networkType other than OVNKubernetes.
    kubeProxy: "Set deployKubeProxy: false in network.operator.openshift.io/cluster."
    caveats:
      - The installer's security groups on AWS lack TCP 6640 and 6653, and SELinux forbids Open vSwitch these ports. Add both rules and the port labels before the installation, or it never ends.
      - Once the namespace openshift-dns exists, copy the Role weft-dns and its RoleBinding there from kube-system. Otherwise weft cannot restart DNS pods that have no network.
  - name: eks
    title: EKS
    signs: {version: -eks-}
    services: [10.100.0.0/16, 172.20.0.0/16]
    network: Create the cluster with --no-bootstrap-self-managed-addons, then install weft, then the node group, then the add-on coredns. Or remove the add-on vpc-cni.
    dns: Keep this order after the cluster exists. Install weft, create the node group, and add the add-on coredns.
    kubeProxy: Remove the add-on kube-proxy.
  - name: aks
    title: AKS
    signs: {label: kubernetes.azure.com/cluster}
    services: [10.0.0.0/16]
    network: Create the cluster with --network-plugin none.
    kubeProxy: 'Run az aks update --kube-proxy-config FILE, with {"enabled": false} in the file.'
  - name: gke
    title: GKE
    signs: {version: -gke.}
    objects:
      # GKE admits these priority classes only in a namespace with a quota for them.
      - apiVersion: v1
        kind: ResourceQuota
        metadata: {name: weft-critical-pods, namespace: weft-system, labels: {app.kubernetes.io/name: weft}}
        spec:
          hard: {pods: 1M}
          scopeSelector:
            matchExpressions: [{scopeName: PriorityClass, operator: In, values: [system-cluster-critical, system-node-critical]}]
    services: [34.118.224.0/20]
    network: GKE creates no cluster without a network.
    kubeProxy: GKE cannot turn it off.
  - name: hosted
    title: hosted control plane
    signs: {hosted: true}
  - name: kubeadm
    title: kubeadm
    signs: {configMap: kubeadm-config}
    kubeProxy: Run kubectl delete -n kube-system daemonset/kube-proxy, then kube-proxy --cleanup on each node.
  - name: generic
    title: unknown distribution
