//! Attaching all interfaces of a pod, with the settings of its secondary ones.
//!
//! Must not: leave a pod with only some of its interfaces.

use std::{net::IpAddr, time::Instant};

use ipnet::IpNet;
use weft_schema::secondary::Settings;

use super::{Attach, Attached, Destinations, attach, attach_with, enter, open_netns, routes};
use crate::{
    Bandwidth, Detach, Error, Limit, detach, host,
    link::{Reach, open_links},
};

/// Attaches a pod's first interface and the secondary ones that the controller assigns: all of
/// them, or none. Returns each with its name, the first interface first.
///
/// # Errors
/// As [`attach()`].
pub async fn attach_pod(first: &Attach) -> Result<Vec<(String, Attached)>, Error> {
    let began = Instant::now();
    let (attached, list) = attach_with(first, Destinations::All).await?;
    let all = attach_secondary(first, attached, &list, began).await;
    if all.is_err() {
        let undo = Detach {
            ovsdb: first.ovsdb.clone(),
            interface: first.interface.clone(),
            sandbox: first.sandbox.clone(),
            patience: first.patience,
        };
        if let Err(left) = detach(&undo).await {
            tracing::warn!(error = %left.with_causes(), port = %first.iface_id, "first interface not removed after a secondary one failed");
        }
    }
    all
}

async fn attach_secondary(
    first: &Attach,
    attached: Attached,
    list: &str,
    began: Instant,
) -> Result<Vec<(String, Attached)>, Error> {
    let (with, secondary) = (attached.host_interface.clone(), attached.further.clone());
    // The first interface has the limits. If it has no default route, the first secondary interface
    // has them too.
    let mut bandwidth = match attached.default_routes.is_empty() {
        true => first.bandwidth,
        false => Bandwidth::default(),
    };
    let mut all = vec![(first.interface.clone(), attached)];
    for (interface, iface_id) in secondary {
        // `list` is the controller's list of secondary interfaces, with their limits and default
        // routes.
        let settings = Settings::read(list, &interface);
        let limit = |(rate, burst)| Limit { rate, burst };
        let of_pod = std::mem::take(&mut bandwidth);
        let next = Attach {
            interface: interface.clone(),
            iface_id,
            with: with.clone(),
            bandwidth: Bandwidth {
                to_pod: settings.ingress.map(limit).or(of_pod.to_pod),
                from_pod: settings.egress.map(limit).or(of_pod.from_pod),
            },
            patience: first.patience.saturating_sub(began.elapsed()),
            ..first.clone()
        };
        let mut attached = attach(&next).await?;
        if let (Some(mut gateways), Some(before)) = (settings.default_route, all.first()) {
            if gateways.is_empty() {
                gateways.clone_from(&attached.gateways);
            }
            move_default_routes(before, &next, gateways.clone()).await?;
            let stays = |old: &IpAddr| gateways.iter().all(|new| new.is_ipv4() != old.is_ipv4());
            for each in all.iter_mut().map(|(_, it)| it).chain([&mut attached]) {
                each.default_routes.retain(stays);
            }
            attached.default_routes.extend(gateways);
        }
        all.push((interface, attached));
    }
    Ok(all)
}

/// Replaces the default routes of the gateways' families. The first interface keeps the cluster's
/// networks, which kubelet probes and Services need.
async fn move_default_routes(
    (first, attached): &(String, Attached),
    to: &Attach,
    gateways: Vec<IpAddr>,
) -> Result<(), Error> {
    let netns = open_netns(&to.netns)?;
    let kept = routes(
        &attached.addresses,
        &attached.gateways,
        &cluster_networks().await?,
    );
    let (first, interface) = (first.clone(), to.interface.clone());
    enter(&netns, async move || {
        let links = open_links()?;
        links.add_routes(&first, &kept).await?;
        for gateway in gateways {
            links
                .set_default_route(&interface, gateway, Reach::Connected)
                .await?;
        }
        Ok(())
    })
    .await
}

/// Returns the networks of pods, hosts and Services, as the node's set-up has routed them. Empty on
/// a node without a host side.
async fn cluster_networks() -> Result<Vec<IpNet>, Error> {
    let node = open_links()?;
    let own = node.find(host::INTERFACE).await?.map(|link| link.index);
    let entries = node.route_entries().await?.into_iter();
    let routed = entries.filter(|it| Some(it.interface) == own && it.via.is_some());
    Ok(routed.map(|it| it.to).collect())
}
