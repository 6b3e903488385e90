//! The key `migrateFrom`: the networks of the pods of another pod network, which weft replaces.

use ipnet::IpNet;

use super::Configuration;

/// Checks the old networks, and returns them without host bits. They may contain addresses of nodes
/// and Services, but none of weft's pods or hosts. The error is a text for the user.
pub(super) fn check(old: &[IpNet], configuration: &Configuration) -> Result<Vec<IpNet>, String> {
    for (key, networks) in [
        ("clusterCIDRs", &configuration.cluster_cidrs),
        ("joinCIDRs", &configuration.join_cidrs),
        ("namespaceCIDRs", &configuration.namespace_cidrs),
    ] {
        for own in networks {
            if let Some(old) = old.iter().find(|it| it.contains(own) || own.contains(*it)) {
                return Err(format!(
                    "{KEY}: {old} overlaps {own} of weft; set {key} to a network that the old pods do not use"
                ));
            }
        }
    }
    Ok(old.iter().map(IpNet::trunc).collect())
}

const KEY: &str = "migrateFrom";

#[cfg(test)]
mod tests {
    use weft_schema::internal::settings::networks;

    use super::super::defaults::{complete, unknown_keys};
    use super::super::{Data, parse};
    use super::*;

    #[test]
    fn the_old_network_must_differ_from_wefts_even_if_that_is_kubeadms_default() {
        let read = |pairs: &[(&str, &str)]| {
            let data = Data::from_iter(pairs.iter().map(|it| (it.0.into(), it.1.into())));
            assert_eq!(unknown_keys(&data), None);
            let kubeadm = "networking: {podSubnet: 10.244.0.0/16}";
            check(&parse(&data)?.migrate_from, &complete(&data, kubeadm, &[])?)
        };
        let (old, own) = ((KEY, "10.244.0.1/16"), ("clusterCIDRs", "10.128.0.0/14"));
        assert_eq!(read(&[old, own]), networks("10.244.0.0/16"));
        assert_eq!(read(&[(KEY, " ")]), Ok(Vec::new()));
        for (pairs, expected) in [
            (&[old][..], "set clusterCIDRs"),
            (&[(KEY, "100.64.0.0/10"), own], "set joinCIDRs"),
            (&[(KEY, "calico"), own], "\"calico\" is not a network"),
        ] {
            let error = read(pairs).unwrap_err();
            assert!(
                error.starts_with(KEY) && error.contains(expected),
                "{error}"
            );
        }
    }
}
