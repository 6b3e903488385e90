//! The table of settings: the keys of the ConfigMap `weft`, with their options of `weft run`.
//!
//! ```text
//!  ConfigMap weft (the chart's config.KEY) ─┬▶ Setting::read ─▶ Values ─▶ Features ─▶ northd's index
//!  options of weft run and weft northd ─────┘
//! ```
//!
//! A new setting is a row of [`SETTINGS`] and a field of [`Features`]. `make docs` writes the
//! tables in docs/reference/configuration.md from the rows, so their links start in that folder.
//!
//! Must not: check that networks fit together, or fill in defaults that depend on the cluster.

mod features;
mod of_nodes;
mod of_proxy;
mod texts;
mod values;

use std::num::NonZeroU16;

use ipnet::IpNet;

pub use self::features::{Announce, Encapsulation, Features, PodBlocks};
pub use self::of_nodes::{Blocked, SetupNeeds};
pub use self::of_proxy::ProxyNeeds;
pub use self::texts::{is_api_server, networks, port_range};
use self::texts::{is_label, require};
pub use self::values::Values;
use super::AddressRange;
use super::cover::POLICY_ONLY;
use Parser::{Networks, OneOf, Ranges, Text};

impl Features {
    /// Returns the features of a cluster that has never run the first release.
    #[must_use]
    pub fn of_new_cluster() -> Features {
        let mut values = Values::default();
        for setting in SETTINGS {
            if let Some(text) = setting.in_new_cluster {
                setting
                    .read(&mut values, text)
                    .expect("a test reads each value of the table");
            }
        }
        values.features
    }
}

/// A row of the table.
#[derive(Debug)]
pub struct Setting {
    /// The key in the ConfigMap, and below `config` in the chart's values.
    pub key: &'static str,
    /// The parser that the key and the option share.
    pub parser: Parser,
    /// Description for the manual, in Markdown.
    pub meaning: &'static str,
    /// Description of the default, in Markdown.
    pub default: &'static str,
    /// A valid value.
    pub example: &'static str,
    /// The option of `weft run` and `weft northd`, if there is one.
    pub flag: Option<Flag>,
    /// The value in a new cluster, if it differs from the default that an upgraded cluster keeps.
    /// If the user removes such a key, its last value stays.
    pub in_new_cluster: Option<&'static str>,
    /// The environment variable of the set-up Jobs. If only they need the setting, a change
    /// restarts no replica.
    pub variable: Option<&'static str>,
    /// True if an empty value means the default. Otherwise it is an error.
    may_be_empty: bool,
}

/// An option of the command line.
#[derive(Debug)]
pub struct Flag {
    /// Its name, without the leading dashes.
    pub name: &'static str,
    /// The placeholder for its value in the help.
    pub value_name: &'static str,
    /// Its description in the help and in the manual.
    pub help: &'static str,
    /// Description of its default, which cannot come from a cluster.
    pub default: &'static str,
    /// True if it requires `--hosts`.
    pub needs_hosts: bool,
}

/// The syntax of a value, with the function that stores it.
#[derive(Debug)]
pub enum Parser {
    /// Networks, separated by commas. They are appended to the list that the function returns.
    Networks(fn(&mut Values) -> &mut Vec<IpNet>),
    /// Like `Networks`, and `FIRST-LAST` too. The networks of such a range are appended to the
    /// first list, and the range itself to the second.
    Ranges(fn(&mut Values) -> (&mut Vec<IpNet>, &mut Vec<AddressRange>)),
    /// One of these words.
    OneOf(&'static [&'static str], fn(&mut Values, &str)),
    /// Any other text. The function returns a message for the user if it is invalid.
    Text(fn(&mut Values, &str) -> Result<(), String>),
}

impl Setting {
    /// Returns the setting with this key.
    #[must_use]
    pub fn find(key: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.key == key)
    }

    /// Parses a text, and stores it in `values`.
    ///
    /// # Errors
    /// A message for the user, without the key or option. `values` must then be discarded.
    pub fn read(&self, values: &mut Values, text: &str) -> Result<(), String> {
        let word = text.trim();
        match self.parser {
            _ if word.is_empty() && self.may_be_empty => {}
            Networks(list) => list(values).extend(networks(text)?),
            Ranges(lists) => {
                let (all, ranges) = lists(values);
                for item in text.split(',') {
                    if item.contains('-') {
                        let range: AddressRange = item.parse()?;
                        all.extend(range.networks());
                        ranges.push(range);
                    } else {
                        all.extend(networks(item)?);
                    }
                }
            }
            OneOf(words, store) => {
                let (last, others) = words.split_last().unwrap_or((&"", &[]));
                let expected = format!("{} or {last}", others.join(", "));
                require(words.contains(&word), text, &expected)?;
                store(values, word);
            }
            Text(read) => read(values, text)?,
        }
        Ok(())
    }
}

/// All settings, in the order of the manual.
pub const SETTINGS: &[Setting] = &[
    Setting {
        key: "mode",
        parser: OneOf(&["full", POLICY_ONLY], |it, word| {
            it.features.is_policy_only = word == POLICY_ONLY;
            it.features.has_proxy = word != POLICY_ONLY;
        }),
        meaning: "`full`: weft is the pod network; `policy-only`: it [enforces policy beside \
            another](../guide/policy-only.md). To change it, remove weft first",
        default: "`full`",
        example: POLICY_ONLY,
        flag: Some(Flag {
            name: "mode",
            value_name: "MODE",
            help: "Whether weft is the pod network, or enforces policy beside another; must \
                equal --mode of weft-cni setup",
            default: "full",
            needs_hosts: false,
        }),
        variable: Some("MODE"),
        ..PLAIN
    },
    Setting {
        key: "clusterCIDRs",
        parser: Networks(|it| &mut it.cluster_cidrs),
        meaning: "addresses of pods; a node's `spec.podCIDRs` are used if they are part of these \
            networks",
        default: "kubeadm's `podSubnet`, else `10.128.0.0/14`",
        example: "10.244.0.0/16,fd00:244::/64",
        flag: Some(Flag {
            name: "cluster-cidr",
            value_name: "CIDR",
            help: "Network of the pods' addresses; at most one of each address family",
            default: "10.128.0.0/14 and fd77:6566:7400::/64",
            needs_hosts: false,
        }),
        ..PLAIN
    },
    Setting {
        key: "serviceCIDRs",
        parser: Networks(|it| &mut it.service_cidrs),
        meaning: "cluster addresses of Services, as the API server allocates them",
        default: "the cluster's ServiceCIDR objects, else kubeadm's `serviceSubnet`, else \
            `10.96.0.0/12`",
        example: "10.96.0.0/16",
        flag: Some(Flag {
            name: "service-cidr",
            value_name: "CIDR",
            help: "Network from which Services without a clusterIP get one; at most one of each \
                address family",
            default: "10.96.0.0/16 and fd77:6566:7400:3::/112",
            needs_hosts: false,
        }),
        ..PLAIN
    },
    Setting {
        key: "joinCIDRs",
        parser: Networks(|it| &mut it.join_cidrs),
        meaning: "an address for each node's host on the pod network",
        default: "`100.64.0.0/16`, `fd77:6566:7400:1::/64`, for the families that pods have",
        example: "100.70.0.0/16",
        flag: Some(Flag {
            name: "join-cidr",
            value_name: "CIDR",
            help: "Network of the hosts' addresses; at most one of each address family",
            default: "100.64.0.0/16 and fd77:6566:7400:1::/64",
            needs_hosts: true,
        }),
        ..PLAIN
    },
    Setting {
        key: "loadBalancerPools",
        parser: Ranges(|it| (&mut it.load_balancer_pools, &mut it.features.pool_ranges)),
        meaning: "[addresses](address-pools.md) for Services of type `LoadBalancer`: any number \
            of networks and `FIRST-LAST` ranges. If this is set, weft also serves [Services \
            without a class](services.md#load-balancer-addresses)",
        default: "none",
        example: "192.0.2.240-192.0.2.250,2001:db8::100/120",
        flag: Some(Flag {
            name: "load-balancer-pool",
            value_name: "CIDR",
            help: "Networks or FIRST-LAST ranges from which LoadBalancer Services without an \
                address get one",
            default: "none: each Service must name its address",
            needs_hosts: false,
        }),
        ..PLAIN
    },
    Setting {
        key: "announce",
        parser: OneOf(&["layer2", "bgp", "none"], |it, word| {
            it.features.announce = match word {
                "layer2" => Announce::Layer2,
                "bgp" => Announce::Bgp,
                _ => Announce::None,
            };
        }),
        meaning: "how weft [announces](address-pools.md#announcement) `loadBalancerPools`: \
            `layer2` by ARP and ND, or `bgp`. With both it also reads MetalLB's objects. `none`: \
            it does neither, as a cluster with MetalLB or kube-vip needs. If you remove the key, \
            its last value stays",
        default: "`layer2`; after an upgrade `none`",
        example: "none",
        flag: Some(Flag {
            name: "announce",
            value_name: "WAY",
            help: "How the addresses of --load-balancer-pool are announced; with none, MetalLB's \
                objects are ignored too",
            default: "layer2; with --kubernetes, none",
            needs_hosts: true,
        }),
        in_new_cluster: Some("layer2"),
        ..PLAIN
    },
    Setting {
        key: "watchInterval",
        parser: Text(|it, text| {
            it.features.watch_interval = text.trim().parse().unwrap_or_default();
            let is_valid = (50..=10_000).contains(&it.features.watch_interval);
            require(is_valid, text, "milliseconds from 50 to 10000")
        }),
        meaning: "milliseconds between the packets with which switches watch the nodes that may \
            hold an address, from 50 to 10000. A node counts as silent after three such intervals",
        default: "`200`",
        example: "1000",
        flag: Some(Flag {
            name: "watch-interval",
            value_name: "MILLISECONDS",
            help: "Time between the packets with which switches watch the nodes that may hold an \
                address, from 50 to 10000",
            default: "200",
            needs_hosts: true,
        }),
        ..PLAIN
    },
    Setting {
        key: "externalCIDRs",
        parser: Networks(|it| &mut it.external_cidrs),
        meaning: "networks of the addresses that Services may name themselves, such as \
            `externalIPs`, and those of another load balancer such as MetalLB. weft allocates no \
            address from them",
        default: "none",
        example: "198.51.100.0/28",
        flag: Some(Flag {
            name: "external-cidr",
            value_name: "CIDR",
            help: "Networks of addresses that Services name themselves, such as externalIPs; \
                hosts route them to the Services",
            default: "none",
            needs_hosts: true,
        }),
        ..PLAIN
    },
    Setting {
        key: "namespaceCIDRs",
        parser: Networks(|it| &mut it.namespace_cidrs),
        meaning: "networks for `weft.dev/subnets` of namespaces without a router of their own",
        default: "none",
        example: "10.77.0.0/16",
        flag: Some(Flag {
            name: "namespace-cidr",
            value_name: "CIDR",
            help: "Networks that may contain a namespace's own subnets (weft.dev/subnets), if it \
                uses the cluster's router; must also be in --cluster-cidr of weft-cni setup",
            default: "none",
            needs_hosts: true,
        }),
        ..PLAIN
    },
    Setting {
        key: "podBlocks",
        parser: OneOf(&["node", "namespace"], |it, word| {
            it.features.pod_blocks = match word {
                "node" => PodBlocks::OfNode,
                _ => PodBlocks::OfNamespace,
            };
        }),
        meaning: "`node`: all namespaces share the [addresses](addresses.md) of a node; \
            `namespace`: each has its own blocks. If you remove the key, its last value stays",
        default: "`node`; after an upgrade `namespace`",
        example: "node",
        flag: Some(Flag {
            name: "pod-blocks",
            value_name: "OWNER",
            help: "Whether all namespaces share the addresses of a node, or each has its own \
                blocks, as in earlier versions",
            default: "node; with --kubernetes, namespace",
            needs_hosts: false,
        }),
        in_new_cluster: Some("node"),
        ..PLAIN
    },
    Setting {
        key: "multicast",
        parser: OneOf(&["true", "false"], |it, word| {
            it.features.has_multicast = word == "true"
        }),
        meaning: "`true`: [broadcast and multicast](addresses.md#broadcast-and-multicast) cross \
            nodes in all namespaces. If you remove the key, its last value stays",
        default: "`false`; after an upgrade `true`",
        example: "true",
        in_new_cluster: Some("false"),
        ..PLAIN
    },
    Setting {
        key: "nodePorts",
        parser: Text(|it, text| {
            it.node_ports = Some(text.trim().to_owned());
            port_range(text.trim()).map(drop)
        }),
        meaning: "the range that the API server has as `--service-node-port-range`. Nodes [keep \
            their own ports](services.md#which-clients-reach-which-address), and an Event on the \
            ConfigMap names those in the range",
        default: "`30000-32767`",
        example: "20000-22767",
        flag: Some(Flag {
            name: "node-ports",
            value_name: "FIRST-LAST",
            help: "Range of node ports; must equal --node-ports of weft-cni setup",
            default: "30000-32767",
            needs_hosts: true,
        }),
        ..PLAIN
    },
    Setting {
        key: "mtu",
        parser: Text(|it, text| {
            // The minimum of IPv6. Tunnel headers take a part, so pods need more to have IPv6.
            it.mtu = text.trim().parse().ok().filter(|mtu| *mtu >= 1280);
            require(it.mtu.is_some(), text, "a number from 1280 to 65535")
        }),
        meaning: "longest packet between nodes, in bytes, from 1280. Only needed where the path \
            carries less than the interfaces, for example through a VPN. Pods get what the \
            tunnel leaves",
        default: "MTU of the interface with the node's address",
        example: "1400",
        ..PLAIN
    },
    Setting {
        key: "encapsulation",
        parser: OneOf(&["geneve", "vxlan", "none"], |it, word| {
            it.features.encapsulation = match word {
                "none" => Encapsulation::None,
                "vxlan" => Encapsulation::Vxlan,
                _ => Encapsulation::Geneve,
            };
        }),
        meaning: "`geneve`, `vxlan`: packets cross nodes in such tunnels; `none`: those between \
            pods cross [as they are](encapsulation.md), with the full MTU",
        default: "`geneve`",
        example: "none",
        flag: Some(Flag {
            name: "encapsulation",
            value_name: "KIND",
            help: "How packets between pods cross nodes; must equal \
                --encapsulation of weft-cni setup",
            default: "geneve",
            needs_hosts: true,
        }),
        variable: Some("ENCAPSULATION"),
        ..PLAIN
    },
    Setting {
        key: "datapath",
        parser: OneOf(&["auto", "system", "netdev"], |it, word| {
            it.datapath = Some(word.to_owned())
        }),
        meaning: "`system`: the kernel's datapath; `netdev`: Open vSwitch's own in userspace \
            ([datapaths.md](datapaths.md)); `auto`: `system` if the kernel has that datapath, \
            else `netdev` and a problem in `weft status`",
        default: "`auto`",
        example: "system",
        // After a rollback, the first release would refuse an empty value.
        may_be_empty: false,
        ..PLAIN
    },
    Setting {
        key: "encryption",
        parser: OneOf(&["ipsec", "none"], |it, word| {
            it.features.ipsec = Some(word == "ipsec");
        }),
        meaning: "`ipsec`: [encrypts the tunnels](../guide/encryption.md) between nodes, which \
            needs strongSwan and the kernel datapath on each; `none`: tunnels are plain",
        default: "`none`",
        example: "ipsec",
        flag: Some(Flag {
            name: "encryption",
            value_name: "WAY",
            help: "Whether the tunnels between nodes are encrypted; sets NB_Global.ipsec",
            default: "the column stays as it is",
            needs_hosts: false,
        }),
        ..PLAIN
    },
    Setting {
        key: "connections",
        parser: OneOf(&["on", "off"], |it, word| {
            it.features.records = Some(word == "on");
        }),
        meaning: "`on`: switches keep a [record of connections](../design/connections.md); \
            `off`: they have no flows for it. Quote the word in YAML",
        default: "`on`",
        example: "off",
        flag: Some(Flag {
            name: "connections",
            value_name: "STATE",
            help: "Whether switches keep a record of connections; sets \
                NB_Global.options:weft-record",
            default: "the option stays as it is; without it, on",
            needs_hosts: false,
        }),
        ..PLAIN
    },
    Setting {
        key: "egressExceptions",
        parser: Networks(|it| &mut it.features.egress_exceptions),
        meaning: "further networks that pods reach through their own node, without their \
            [egress address](egress.md#which-packets-get-the-address)",
        default: "none",
        example: "fd00::10/128",
        flag: Some(Flag {
            name: "egress-exception",
            value_name: "CIDR",
            help: "Networks that pods reach without their egress address",
            default: "none",
            needs_hosts: true,
        }),
        ..PLAIN
    },
    Setting {
        key: "dnsService",
        parser: Text(|it, text| {
            let (namespace, name) = text.trim().split_once('/').unwrap_or_default();
            it.features.dns_service = (namespace.to_owned(), name.to_owned());
            let is_valid = is_label(namespace) && is_label(name);
            require(is_valid, text, "NAMESPACE/NAME of a Service")
        }),
        meaning: "the Service of the cluster's DNS, for [domain names](domain-names.md), \
            [tenants](tenants.md), virtual machines and `weft suggest`",
        default: "`kube-system/kube-dns`",
        example: "openshift-dns/dns-default",
        flag: Some(Flag {
            name: "dns-service",
            value_name: "NAMESPACE/NAME",
            help: "Service of the cluster's DNS",
            default: "kube-system/kube-dns",
            needs_hosts: false,
        }),
        ..PLAIN
    },
    Setting {
        key: "clusterDomain",
        parser: Text(|it, text| {
            text.trim().clone_into(&mut it.features.cluster_domain);
            let is_valid = text.len() <= 128 && text.trim().split('.').all(is_label);
            require(is_valid, text, "a domain such as cluster.local")
        }),
        meaning: "the kubelets' `clusterDomain`, for the search list of [virtual \
            machines](kubevirt.md#addresses)",
        default: "`cluster.local`",
        example: "k8s.example.com",
        flag: Some(Flag {
            name: "cluster-domain",
            value_name: "DOMAIN",
            help: "Domain of the cluster's DNS, for the search list of virtual machines",
            default: "cluster.local",
            needs_hosts: false,
        }),
        ..PLAIN
    },
    Setting {
        key: "ciliumPolicies",
        parser: OneOf(&["enforce", "report"], |it, word| {
            it.features.enforces_cilium = word == "enforce";
        }),
        meaning: "`enforce` or only `report` [Cilium's policies](cilium.md). If you remove the \
            key, its last value stays",
        default: "`enforce`; after an upgrade `report`",
        example: "report",
        flag: Some(Flag {
            name: "cilium-policies",
            value_name: "WAY",
            help: "Whether Cilium's policies are enforced, or only reported",
            default: "report",
            needs_hosts: false,
        }),
        in_new_cluster: Some("enforce"),
        ..PLAIN
    },
    Setting {
        key: "clusterName",
        parser: Text(|it, text| {
            text.trim().clone_into(&mut it.features.cluster_name);
            require(is_label(text.trim()), text, "a name such as east-1")
        }),
        meaning: "Cilium's `cluster.name`, which its selectors may compare",
        default: "`default`",
        example: "east-1",
        flag: Some(Flag {
            name: "cluster-name",
            value_name: "NAME",
            help: "Name of the cluster in Cilium's selectors",
            default: "default",
            needs_hosts: false,
        }),
        ..PLAIN
    },
    Setting {
        key: "httpProxy",
        parser: OneOf(&["auto", "always"], |it, word| {
            it.features.keeps_proxy = word == "always";
        }),
        meaning: "`auto`: the proxy for the HTTP rules of [Cilium's policies](cilium.md) runs \
            only while a rule needs it; `always`: the first rule does not wait for its start",
        default: "`auto`",
        example: "always",
        ..PLAIN
    },
    Setting {
        key: "cniBinDir",
        parser: Text(check_path),
        meaning: "directory of CNI plugins on the nodes",
        default: "[that of each node's container runtime](cni.md#directories)",
        example: "/opt/cni/bin",
        variable: Some("CNI_BIN_DIR"),
        ..PLAIN
    },
    Setting {
        key: "cniConfDir",
        parser: Text(check_path),
        meaning: "directory of CNI networks on the nodes",
        default: "[that of each node's container runtime](cni.md#directories)",
        example: "/etc/cni/net.d",
        variable: Some("CNI_CONF_DIR"),
        ..PLAIN
    },
    Setting {
        key: "firewall",
        parser: OneOf(&["auto", "manual"], |_, _| {}),
        meaning: "`auto`: the set-up [opens firewalld and ufw](hosts.md#firewalls) for weft; \
            `manual`: it changes neither",
        default: "`auto`",
        example: "manual",
        variable: Some("FIREWALL"),
        ..PLAIN
    },
    Setting {
        key: "blockedForPods",
        parser: Text(|_, text| {
            let mut all = text.trim().split(',');
            all.try_for_each(|it| it.parse::<Blocked>().map(drop))
        }),
        meaning: "TCP ports and addresses outside the pod network that pods must not reach, \
            separated by commas without spaces. Port 53 stays open",
        default: "none",
        example: "22623,192.0.2.254",
        variable: Some("BLOCKED_FOR_PODS"),
        ..PLAIN
    },
    Setting {
        key: "migrateFrom",
        parser: Networks(|it| &mut it.migrate_from),
        meaning: "networks of the pods of another pod network, while you [move to \
            weft](../guide/migration.md); any number of them",
        default: "none",
        example: "10.244.0.0/16",
        ..PLAIN
    },
    Setting {
        key: "apiServer",
        parser: Text(|it, text| {
            it.api_server = Some(text.to_owned());
            require(
                is_api_server(text),
                text,
                "a URL such as https://192.0.2.1:6443",
            )
        }),
        meaning: "the API server that the controllers use",
        default: "they [find it](../design/kubernetes.md#connection-to-the-api-server)",
        example: "https://192.0.2.1:6443",
        ..PLAIN
    },
    Setting {
        key: "southboundPort",
        parser: Text(|it, text| {
            it.southbound_port = text
                .trim()
                .parse()
                .ok()
                .filter(|it: &NonZeroU16| it.get() >= 1024);
            require(
                it.southbound_port.is_some(),
                text,
                "a port from 1024 to 65535",
            )
        }),
        meaning: "TCP port of the [southbound view](southbound.md#on-kubernetes), on the loopback \
            address of each node with a replica",
        default: "none",
        example: "6642",
        ..PLAIN
    },
    Setting {
        key: "certificateAuthorities",
        parser: Text(|it, text| {
            text.trim().clone_into(&mut it.authorities);
            Ok(())
        }),
        meaning: "any text. A new text makes weft replace its certificate authorities \
            ([security.md](security.md#replace-the-authorities))",
        default: "empty",
        example: "2025-01",
        ..PLAIN
    },
];

/// The fields that most rows share.
const PLAIN: Setting = Setting {
    key: "",
    parser: Text(|_, _| Ok(())),
    meaning: "",
    default: "",
    example: "",
    flag: None,
    in_new_cluster: None,
    variable: None,
    may_be_empty: true,
};

fn check_path(_: &mut Values, text: &str) -> Result<(), String> {
    // The admission policy of the Jobs allows no other characters.
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "/._-".contains(it);
    let is_path = text.trim().starts_with('/') && text.trim().chars().all(is_plain);
    require(
        is_path,
        text,
        "an absolute path of letters, digits and /._-",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_a_pool_is_stored_as_it_is_and_as_networks() {
        let (pools, mut values) = (Setting::find("loadBalancerPools"), Values::default());
        let text = "198.51.100.0/28, 192.0.2.7-192.0.2.9,";
        assert_eq!(pools.unwrap().read(&mut values, text), Ok(()));
        assert_eq!(
            Ok(values.load_balancer_pools),
            networks("198.51.100.0/28,192.0.2.7/32,192.0.2.8/31")
        );
        let range = "192.0.2.7-192.0.2.9".parse().unwrap();
        assert_eq!(values.features.pool_ranges, [range]);
    }

    #[test]
    fn encryption_needs_tunnels_and_the_kernels_datapath() {
        for (encryption, key, text, is_valid) in [
            ("ipsec", "encapsulation", "none", false),
            ("ipsec", "encapsulation", "vxlan", false),
            ("ipsec", "encapsulation", "geneve", true),
            ("ipsec", "datapath", "netdev", false),
            ("ipsec", "datapath", "auto", true),
            ("none", "encapsulation", "none", true),
        ] {
            let mut values = Values::default();
            for (key, text) in [("encryption", encryption), (key, text)] {
                Setting::find(key).unwrap().read(&mut values, text).unwrap();
            }
            let checked = values.check();
            assert_eq!(checked.is_ok(), is_valid, "{key}: {text}");
        }
    }

    #[test]
    fn every_example_is_valid_and_is_stored_or_passed_to_the_set_up() {
        for setting in SETTINGS {
            let read = |text| {
                let mut values = Values::default();
                setting.read(&mut values, text).expect(setting.key);
                values
            };
            // An example may be the default.
            let other = setting.in_new_cluster.map(read);
            let mut all = other.into_iter().chain([read(setting.example)]);
            let is_stored = all.any(|values| values != Values::default());
            let is_for_replicas = setting.variable.is_none() || setting.flag.is_some();
            assert_eq!(is_stored, is_for_replicas, "{}", setting.key);
        }
    }
}
