//! A replica and an API server in memory that has only Leases.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::{Method, Request, Response};
use kube::client::Body;
use serde_json::{Value, json};

use super::*;

#[derive(Default)]
struct Server {
    leases: BTreeMap<String, Value>,
    is_away: bool,
    /// True if it answers every request with an error.
    fails: bool,
    /// The replicas whose writes wait for an admission webhook for ever.
    unadmitted: Vec<&'static str>,
    writes: u32,
}

fn candidate(server: &Arc<Mutex<Server>>, own: &'static str) -> Candidate {
    let server = Arc::clone(server);
    let service = tower::service_fn(move |request: Request<Body>| {
        let server = Arc::clone(&server);
        async move {
            let waits =
                request.method() != Method::GET && server.lock().unwrap().unadmitted.contains(&own);
            if waits || server.lock().unwrap().is_away {
                return std::future::pending().await;
            }
            if server.lock().unwrap().fails {
                return Ok(Response::builder().status(500).body(Body::empty()).unwrap());
            }
            let (head, body) = request.into_parts();
            let body = body.collect_bytes().await?;
            let Server { leases, writes, .. } = &mut *server.lock().unwrap();
            let answer = match head.method {
                Method::POST | Method::PUT => {
                    let mut lease: Value = serde_json::from_slice(&body).unwrap();
                    *writes += 1;
                    lease["metadata"]["resourceVersion"] = json!(format!("w{writes}"));
                    let name = lease["metadata"]["name"].as_str().unwrap();
                    leases.insert(name.to_owned(), lease.clone());
                    lease
                }
                Method::DELETE => {
                    let name = head.uri.path().rsplit('/').next().unwrap();
                    leases.remove(name).unwrap_or_default()
                }
                _ => json!({"metadata": {}, "items": Vec::from_iter(leases.values())}),
            };
            Ok::<_, kube::Error>(Response::new(Body::from(answer.to_string().into_bytes())))
        }
    });
    Candidate::new(&kube::Client::new(service, "default"), "weft", own.into())
}

fn acknowledged() -> Acknowledged {
    Acknowledged {
        own: watch::channel(0).1,
        theirs: watch::channel(0).0,
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_loses_its_lease_keeps_its_nodes_and_is_paused_until_it_is_listed_again() {
    let server = Arc::default();
    let (candidate, cancel) = (candidate(&server, "a"), CancellationToken::new());
    let member = Member::new(watch::channel(true).1, acknowledged());
    let mut role = member.role.subscribe();
    let mut next = async || {
        role.changed().await.unwrap();
        let Role {
            standing,
            is_paused,
            ..
        } = role.borrow_and_update().clone();
        assert_eq!(*member.leads.borrow(), standing.leads);
        let replicas = Vec::from_iter(standing.replicas).join(",");
        (standing.leads, replicas, is_paused)
    };
    let other_leads = |version: &str, replicas: &str| {
        let annotations = json!({"weft.dev/term": version, "weft.dev/replicas": replicas});
        let lease = json!({
            "metadata": {"name": "weft", "resourceVersion": version, "annotations": annotations},
            "spec": {"holderIdentity": "b"},
        });
        let mut server = server.lock().unwrap();
        server.leases.insert("weft".to_owned(), lease);
        server.is_away = false;
    };
    let steps = async {
        assert_eq!(next().await, (true, "a".to_owned(), false));
        server.lock().unwrap().is_away = true;
        assert_eq!(next().await, (false, "a".to_owned(), true));
        other_leads("1", "b");
        let early = tokio::time::timeout(Duration::from_secs(14), next()).await;
        assert!(early.is_err(), "{early:?}");
        other_leads("2", "a,b");
        assert_eq!(next().await, (false, "a,b".to_owned(), false));
    };
    tokio::select! {
        () = member.take_part(&candidate, &cancel) => panic!("the membership has ended"),
        () = steps => {}
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_keep_their_roles_while_none_can_write_and_two_never_lead() {
    let (server, cancel) = (Arc::default(), CancellationToken::new());
    let candidates = ["a", "b"].map(|name| candidate(&server, name));
    let members = [(); 2].map(|()| Member::new(watch::channel(true).1, acknowledged()));
    let role = |member: &Member| match &*member.role.borrow() {
        role if role.is_paused => "paused",
        role if role.standing.leads => "leads",
        _ => "follows",
    };
    let steps = async {
        for (unadmitted, expected) in [
            (vec!["b"], ["leads", "follows"]),
            (vec![], ["leads", "follows"]),
            (vec!["a", "b"], ["leads", "follows"]),
            (vec!["a"], ["paused", "leads"]),
            (vec![], ["follows", "leads"]),
        ] {
            server.lock().unwrap().unadmitted.clone_from(&unadmitted);
            let mut ticks = tokio::time::interval(Duration::from_millis(100));
            // The roles have 40 s to settle, and then stay.
            for tick in 0..800 {
                ticks.tick().await;
                let roles = members.each_ref().map(role);
                assert_ne!(roles, ["leads"; 2], "{unadmitted:?}");
                assert!(tick < 400 || roles == expected, "{unadmitted:?}: {roles:?}");
            }
        }
    };
    tokio::select! {
        biased;
        () = steps => {}
        () = members[0].take_part(&candidates[0], &cancel) => panic!("a has ended"),
        () = members[1].take_part(&candidates[1], &cancel) => panic!("b has ended"),
    }
}

/// The clock is the test's own, so the times are exact.
#[tokio::test(start_paused = true)]
async fn a_dead_leader_is_overdue_first_and_both_others_follow_the_end_of_its_lease() {
    let (server, cancel) = (Arc::default(), CancellationToken::new());
    let candidates = ["a", "b", "c"].map(|name| candidate(&server, name));
    let members = [(); 3].map(|()| Member::new(watch::channel(true).1, acknowledged()));
    // Their rounds are out of step.
    let take_part = async |number: usize, delay_ms| {
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        members[number]
            .take_part(&candidates[number], &cancel)
            .await;
    };
    let watch = async |number: usize| {
        let (mut role, mut seen) = (members[number].role.subscribe(), Vec::new());
        let death = tokio::time::Instant::now() + Duration::from_secs(21);
        tokio::time::sleep_until(death).await;
        role.mark_changed();
        while let Ok(Ok(())) = tokio::time::timeout(Duration::from_secs(30), role.changed()).await {
            let role = role.borrow_and_update().clone();
            let names = [role.standing.replicas, role.overdue].map(String::from_iter);
            seen.push(format!(
                "{} s: {}",
                death.elapsed().as_secs(),
                names.join(" - ")
            ));
        }
        seen
    };
    // The last renewal of `a` is a second before its death.
    let first = async {
        let _killed = tokio::time::timeout(Duration::from_secs(21), take_part(0, 0)).await;
        std::future::pending().await
    };
    let seen = tokio::select! {
        seen = async { tokio::join!(watch(1), watch(2)) } => seen,
        () = first => panic!("a has ended"),
        () = take_part(1, 1100) => panic!("b has ended"),
        () = take_part(2, 1900) => panic!("c has ended"),
    };
    assert_eq!(seen.0, ["0 s: abc - ", "6 s: abc - a", "15 s: bc - "]);
    assert_eq!(seen.1, seen.0);
}

#[tokio::test(start_paused = true)]
async fn no_replica_is_overdue_because_the_api_server_was_away() {
    let (server, cancel) = (Arc::default(), CancellationToken::new());
    let candidates = ["a", "b"].map(|name| candidate(&server, name));
    let members = [(); 2].map(|()| Member::new(watch::channel(true).1, acknowledged()));
    let outages = async {
        for seconds in 3..20 {
            for (fails, seconds) in [(false, 41), (true, seconds)] {
                server.lock().unwrap().fails = fails;
                tokio::time::sleep(Duration::from_secs(seconds)).await;
            }
        }
    };
    let [mut a, mut b] = members.each_ref().map(|it| it.role.subscribe());
    tokio::select! {
        biased;
        _ = a.wait_for(|it| !it.overdue.is_empty()) => panic!("b is overdue"),
        _ = b.wait_for(|it| !it.overdue.is_empty()) => panic!("a is overdue"),
        () = outages => {}
        () = members[0].take_part(&candidates[0], &cancel) => panic!("a has ended"),
        () = members[1].take_part(&candidates[1], &cancel) => panic!("b has ended"),
    }
}

#[tokio::test]
async fn the_lease_is_taken_while_the_runtime_of_the_other_parts_is_blocked() {
    let candidate = async { Ok(candidate(&Arc::default(), "a")) };
    let (is_ready, everything) = (watch::channel(true).1, CancellationToken::new());
    let membership = Membership::start(candidate, is_ready, acknowledged(), everything.clone());
    let mut leads = membership.leads.clone();
    // `join` blocks the only thread of this test's runtime.
    let waits = std::thread::spawn(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().build().unwrap().block_on(async {
            let leads = leads.wait_for(|leads| *leads);
            let leads = tokio::time::timeout(Duration::from_secs(60), leads).await;
            matches!(leads, Ok(Ok(_)))
        })
    });
    assert!(waits.join().unwrap());
    membership.stop().await.unwrap();
    assert!(everything.is_cancelled());
}
