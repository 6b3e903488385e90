# Settings that the controller and node setup share. To change them: kubectl edit configmap -n weft-system weft
#
# All keys are optional. The manifest contains none, so applying it again keeps your settings. A list is separated by commas and has at most one network
# of each address family. If a value is invalid, an Event on this object reports it, and the previous configuration stays in force. Unknown keys are
# reported as well, and ignored.
#
# clusterCIDRs      Networks of the pods' addresses. A node's spec.podCIDRs are used if they are part of these.
#                   Default: kubeadm's podSubnet, or 10.128.0.0/14.
# serviceCIDRs      Networks of the Services' cluster IPs. Default: those of the API server.
# joinCIDRs         Networks of the addresses that the nodes' hosts have on the pod network.
#                   Default: 100.64.0.0/16 and fd77:6566:7400:1::/64, for the address families that pods have.
# loadBalancerPools Networks from which Services of type LoadBalancer get an address, unless they specify one. Your outside routers must route these
#                   networks to the nodes.
# externalCIDRs     Networks of addresses that weft serves but does not allocate: externalIPs of Services, and addresses from another load balancer
#                   such as MetalLB.
# namespaceCIDRs    Networks in which namespaces without their own router may have their own subnets (annotation weft.dev/subnets).
# podBlocks         "node": all namespaces share the addresses of a node. "namespace": each has its own blocks (docs/reference/addresses.md).
#                   Default: the last value; "node" in a new cluster, and "namespace" after an upgrade.
# multicast         "true" lets broadcast and multicast cross nodes in all namespaces. Default: the last value; "false" in a new cluster, and
#                   "true" after an upgrade.
# nodePorts         Range of node ports, as in the API server's --service-node-port-range. Default: 30000-32767.
# mtu               Largest packet between nodes, in bytes. Set it if a path has a smaller MTU than the nodes' interfaces, a VPN for example. Pods get
#                   this value less the Geneve header. Default: the MTU of the interface with the node's address.
# datapath          "system" forwards packets in the kernel, "netdev" in Open vSwitch's own process. For netdev, the node's address moves to an Open
#                   vSwitch bridge. Default: "auto", which uses the kernel if it has Open vSwitch's datapath, and reports a node where it has not.
#                   A change takes effect on a node when its Open vSwitch restarts.
# cniBinDir         Directory of CNI plugins on the nodes. Default: the one that the node's container runtime reports, or /opt/cni/bin.
# cniConfDir        Directory of CNI networks on the nodes. Default: the one that the node's container runtime reports, or /etc/cni/net.d.
# firewall          "manual" keeps node setup from changing firewalld and ufw. Default: "auto", which opens weft's ports and allows its forwarding.
# apiServer         URL of the API server that the controller uses, such as https://192.0.2.1:6443. Default: the controller finds it (docs/design/kubernetes.md).
# migrateFrom       Networks of the pods of another pod network that weft replaces node by node (docs/guide/migration.md). Any number of them.
# certificateAuthorities
#                   Any text, such as a date. If you change it, weft creates new certificate authorities. The old ones stay trusted until every node has a
#                   new certificate, or for a day if a node is down.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weft
