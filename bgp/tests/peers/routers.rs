//! Sessions with BIRD and with FRR.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use ipnet::IpNet;
use weft_bgp::internal::{Bfd, Password, Peer, PeerAsn, Route, Speaker};
use weft_fabric::internal::{Neighbour, RouterBfd, RouterKind};
use weft_fabric::patience::scaled;

use crate::network::{
    Network, ROUTER, ROUTER_ASN, SPEAKER, SPEAKER_ASN, await_problem, await_status, ip, net, peer,
    v4, v6, via,
};

macro_rules! with_both_routers {
    ($($case:ident,)*) => {$(
        mod $case {
            use weft_fabric::internal::RouterKind;

            #[tokio::test]
            async fn bird() -> anyhow::Result<()> {
                super::$case(RouterKind::Bird).await
            }

            #[tokio::test]
            async fn frr() -> anyhow::Result<()> {
                super::$case(RouterKind::Frr).await
            }
        }
    )*};
}

with_both_routers! {
    routes_of_both_families_are_announced_moved_and_withdrawn,
    an_internal_peer_over_ipv6_gets_all_attributes,
    a_plain_peer_gets_the_first_next_hop_and_only_its_family,
    a_wrong_password_is_reported_and_the_right_one_connects,
    a_wrong_as_number_is_reported_for_either_side,
    routes_outlast_a_dropped_speaker_until_its_successor_has_sent_all,
    routes_outlast_a_killed_speaker_with_bfd,
    bfd_ends_the_session_with_a_silent_router,
}

async fn routes_of_both_families_are_announced_moved_and_withdrawn(kind: RouterKind) -> Result<()> {
    let network = Network::enter()?;
    let router = network.router(kind, &[neighbour()]).await?;
    let mut speaker = Speaker::new();
    speaker.set_peer("r", Some(peer(v4(ROUTER))));
    let families = [("10.1.0.0/24", v4 as fn(u8) -> IpAddr), ("fd01::/64", v6)];
    for (prefix, node) in families {
        for nodes in [&[11, 12, 13][..], &[13, 14], &[11], &[]] {
            let hops = Vec::from_iter(nodes.iter().copied().map(node));
            speaker.set_route("r", net(prefix), via(&hops).filter(|_| !hops.is_empty()));
            let paths = router.await_next_hops(net(prefix), &hops).await?;
            assert_eq!(paths.len(), hops.len(), "{paths:?}");
            assert!(paths.iter().all(|path| path.as_path == [SPEAKER_ASN]));
        }
    }
    // More prefixes than a message or a batch holds.
    let many = Vec::from_iter(net("fd02::/117").subnets(128)?);
    for prefix in &many {
        speaker.set_route("r", *prefix, via(&[v6(11)]));
    }
    router.await_next_hops(many[2047], &[v6(11)]).await?;
    let status = await_status(&speaker, "r", |it| it.announced == 2048).await?;
    assert_eq!((status.established_total, status.problem), (1, None));
    assert!(status.has_add_path && !status.has_graceful_restart);
    drop(speaker);
    router.await_next_hops(many[2047], &[]).await.map(drop)
}

async fn an_internal_peer_over_ipv6_gets_all_attributes(kind: RouterKind) -> Result<()> {
    let network = Network::enter()?;
    let neighbour = Neighbour::new(v6(SPEAKER), ROUTER_ASN);
    let router = network.router(kind, &[neighbour]).await?;
    let mut speaker = Speaker::new();
    let internal = Peer {
        my_asn: ROUTER_ASN,
        peer_asn: PeerAsn::Internal,
        ..peer(v6(ROUTER))
    };
    speaker.set_peer("r", Some(internal));
    // The longer lists need two bytes for their length.
    for (prefix, node, count) in [("10.1.0.0/24", v4(11), 2), ("fd01::/64", v6(11), 70)] {
        let route = Route {
            next_hops: vec![node],
            local_preference: Some(250),
            communities: (0..count).map(|it| 65_000 << 16 | it).collect(),
            large_communities: (0..count).map(|it| [SPEAKER_ASN, 2, it]).collect(),
            ..Route::default()
        };
        speaker.set_route("r", net(prefix), Some(route));
        let path = router
            .await_next_hops(net(prefix), &[node])
            .await?
            .remove(0);
        let small = (0..count).map(|it| format!("65000:{it}"));
        let large = (0..count).map(|it| format!("{SPEAKER_ASN}:2:{it}"));
        assert_eq!(path.communities, Vec::from_iter(small.chain(large)));
        assert_eq!((path.local_preference, path.as_path), (250, vec![]));
    }
    Ok(())
}

async fn a_plain_peer_gets_the_first_next_hop_and_only_its_family(kind: RouterKind) -> Result<()> {
    let network = Network::enter()?;
    let plain = Neighbour {
        has_add_path: false,
        has_ipv6: false,
        ..neighbour()
    };
    let router = network.router(kind, &[plain]).await?;
    let mut speaker = Speaker::new();
    speaker.set_peer("r", Some(peer(v4(ROUTER))));
    speaker.set_route("r", net("fd01::/64"), via(&[v6(11)]));
    for hops in [[v4(12), v4(11)], [v4(11), v4(12)]] {
        speaker.set_route("r", kept(), via(&hops));
        router.await_next_hops(kept(), &hops[..1]).await?;
    }
    let text = "fd01::/64 is not announced: the peer does not accept IPv6";
    let status = await_problem(&speaker, "r", text).await?;
    assert!(status.is_established && !status.has_add_path && status.announced == 1);
    speaker.set_route("r", net("fd01::/64"), None);
    await_status(&speaker, "r", |it| it.problem.is_none())
        .await
        .map(drop)
}

async fn a_wrong_password_is_reported_and_the_right_one_connects(kind: RouterKind) -> Result<()> {
    let network = Network::enter()?;
    let neighbours = [v4(SPEAKER), v6(SPEAKER)].map(|address| Neighbour {
        password: Some("right".to_owned()),
        ..Neighbour::new(address, SPEAKER_ASN)
    });
    let router = network.router(kind, &neighbours).await?;
    let with = |address, password| Peer {
        password: Password::new(password).ok(),
        ..peer(address)
    };
    let mut speaker = Speaker::new();
    speaker.set_peer("4", Some(with(v4(ROUTER), "wrong")));
    speaker.set_route("4", kept(), via(&[v4(11)]));
    speaker.set_peer("6", Some(with(v6(ROUTER), "right")));
    await_status(&speaker, "6", |it| it.is_established).await?;
    let status = await_problem(&speaker, "4", "the same password").await?;
    assert_eq!(status.established_total, 0);
    speaker.set_peer("4", Some(with(v4(ROUTER), "right")));
    router.await_next_hops(kept(), &[v4(11)]).await.map(drop)
}

async fn a_wrong_as_number_is_reported_for_either_side(kind: RouterKind) -> Result<()> {
    let network = Network::enter()?;
    let neighbours = [neighbour(), Neighbour::new(v6(SPEAKER), 65_001)];
    let _router = network.router(kind, &neighbours).await?;
    let mut speaker = Speaker::new();
    let expects_another = Peer {
        peer_asn: PeerAsn::Exactly(65_002),
        ..peer(v4(ROUTER))
    };
    speaker.set_peer("theirs", Some(expects_another));
    speaker.set_peer("mine", Some(peer(v6(ROUTER))));
    await_problem(
        &speaker,
        "theirs",
        "has AS number 64512, but 65002 is expected",
    )
    .await?;
    await_problem(&speaker, "mine", "it expects another AS number")
        .await
        .map(drop)
}

async fn routes_outlast_a_dropped_speaker_until_its_successor_has_sent_all(
    kind: RouterKind,
) -> Result<()> {
    let network = Network::enter()?;
    let router = network.router(kind, &[neighbour()]).await?;
    let speaker = start(graceful(), &[kept(), outdated()]);
    router.await_next_hops(outdated(), &[v4(11)]).await?;
    await_status(&speaker, "r", |it| it.has_graceful_restart).await?;
    drop(speaker);
    router.await_session(v4(SPEAKER), false).await?;
    assert_eq!(router.paths(outdated()).await?.len(), 1);

    let mut speaker = start(graceful(), &[kept()]);
    router.await_next_hops(outdated(), &[]).await?;
    assert_eq!(router.paths(kept()).await?.len(), 1);

    // Other settings keep the routes, even if the new session fails.
    let unreachable = Peer {
        address: (v4(ROUTER), 1179).into(),
        ..graceful()
    };
    speaker.set_peer("r", Some(unreachable));
    await_problem(&speaker, "r", "refuses the connection").await?;
    router.await_session(v4(SPEAKER), false).await?;
    assert_eq!(router.paths(kept()).await?.len(), 1);

    speaker.set_peer("r", Some(graceful()));
    await_status(&speaker, "r", |it| it.announced == 1).await?;
    router.await_session(v4(SPEAKER), true).await?;
    speaker.set_peer("r", None);
    assert!(speaker.sessions().borrow().is_empty());
    router.await_next_hops(kept(), &[]).await.map(drop)
}

async fn routes_outlast_a_killed_speaker_with_bfd(kind: RouterKind) -> Result<()> {
    let network = Network::enter()?;
    let neighbour = Neighbour {
        bfd: Some(RouterBfd::Graceful),
        ..neighbour()
    };
    let router = network.router(kind, &[neighbour]).await?;
    let peer = Peer {
        bfd: Some(bfd()),
        ..graceful()
    };
    let speaker = start(peer.clone(), &[kept(), outdated()]);
    router.await_next_hops(outdated(), &[v4(11)]).await?;
    router.await_bfd(v4(SPEAKER), true).await?;
    // The kernel closes the connection of a killed process, but sends no last BFD packet.
    ip("rule add ipproto udp blackhole")?;
    drop(speaker);
    router.await_bfd(v4(SPEAKER), false).await?;
    router.await_session(v4(SPEAKER), false).await?;
    assert_eq!(router.paths(outdated()).await?.len(), 1, "{}", router.log());
    ip("rule delete ipproto udp blackhole")?;
    let speaker = start(peer, &[kept()]);
    router.await_next_hops(outdated(), &[]).await?;
    await_status(&speaker, "r", |it| it.is_bfd_up == Some(true)).await?;
    assert_eq!(router.paths(kept()).await?.len(), 1);
    Ok(())
}

async fn bfd_ends_the_session_with_a_silent_router(kind: RouterKind) -> Result<()> {
    let network = Network::enter()?;
    // Two sessions share the port for one hop, and a third uses the port for several.
    ip(&format!("address add {}/24 dev eth0", v4(3)))?;
    ip(&format!("address add {}/24 dev eth0", v4(4)))?;
    let sessions = [
        ("4", v4(SPEAKER), false),
        ("other", v4(3), false),
        ("6", v6(SPEAKER), false),
        ("far", v4(4), true),
    ];
    let neighbours = sessions.map(|(_, address, is_multihop)| Neighbour {
        bfd: Some(RouterBfd::Plain),
        multihop_from: is_multihop.then_some(v4(ROUTER)),
        ..Neighbour::new(address, SPEAKER_ASN)
    });
    let _router = network.router(kind, &neighbours).await?;
    let mut speaker = Speaker::new();
    for (name, source, is_multihop) in sessions {
        let peer = Peer {
            source: Some(source),
            is_multihop,
            bfd: Some(Bfd {
                is_passive: name == "other",
                ..bfd()
            }),
            ..peer(if source.is_ipv4() {
                v4(ROUTER)
            } else {
                v6(ROUTER)
            })
        };
        speaker.set_peer(name, Some(peer));
    }
    for (name, ..) in sessions {
        await_status(&speaker, name, |it| {
            it.is_established && it.is_bfd_up == Some(true)
        })
        .await?;
    }
    let wrong_mac = format!("{} lladdr 02:00:00:00:00:99 dev eth0", v4(SPEAKER));
    let silence = |verb| ip(&format!("neighbour {verb} {wrong_mac}"));
    network.far_side.run(|| silence("replace"))??;
    let status = await_problem(&speaker, "4", "BFD has lost the peer").await?;
    assert_eq!(
        (status.is_established, status.is_bfd_up),
        (false, Some(false))
    );
    network.far_side.run(|| silence("delete"))??;
    await_status(&speaker, "4", |it| {
        it.is_established && it.is_bfd_up == Some(true)
    })
    .await?;
    assert_eq!(speaker.sessions().borrow()["other"].established_total, 1);
    Ok(())
}

fn start(peer: Peer, prefixes: &[IpNet]) -> Speaker {
    let mut speaker = Speaker::new();
    speaker.set_peer("r", Some(peer));
    for prefix in prefixes {
        speaker.set_route("r", *prefix, via(&[v4(11)]));
    }
    speaker
}

fn neighbour() -> Neighbour {
    Neighbour::new(v4(SPEAKER), SPEAKER_ASN)
}

/// Its restart time is longer than any test waits.
fn graceful() -> Peer {
    Peer {
        restart_time: Some(Duration::from_secs(4000)),
        ..peer(v4(ROUTER))
    }
}

fn kept() -> IpNet {
    net("10.1.0.0/24")
}

fn outdated() -> IpNet {
    net("10.2.0.0/24")
}

/// The longer interval of both sides counts. So on a slow machine, neither raises a false alarm.
fn bfd() -> Bfd {
    let interval = scaled(Duration::from_millis(300));
    Bfd {
        receive_interval: interval,
        transmit_interval: interval,
        detect_multiplier: 3,
        is_passive: false,
        minimum_ttl: None,
    }
}
