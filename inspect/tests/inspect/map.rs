//! The map of connections: its links, its size in a large cluster, and its layout.

use std::cell::RefCell;

use futures::FutureExt as _;
use weft_compiler::internal::Point::{Delivered, DeniedAtReceiver};
use weft_compiler::internal::Transport;
use weft_inspect::page::{Source, render};
use weft_inspect::{Query, Snapshot};

use crate::HOSTILE;
use crate::network::Network;

struct Replica(RefCell<Network>);

impl Source for Replica {
    async fn ask(&self, query: &Query) -> Result<Snapshot, String> {
        Ok(self.0.borrow_mut().ask(query))
    }
}

impl Replica {
    fn get(&self, url: &str) -> String {
        let (path, parameters) = url.split_once('?').unwrap_or((url, ""));
        let page = render(path, parameters, self, 0).now_or_never();
        page.flatten().unwrap()
    }
}

/// The values of an attribute, each the first after a text.
fn values(page: &str, after: &str, attribute: &str) -> Vec<String> {
    let start = format!(" {attribute}=\"");
    let value = |rest: &str| {
        Some(
            rest.split_once(&start)?
                .1
                .split_once('"')?
                .0
                .replace("&amp;", "&"),
        )
    };
    page.split(after).skip(1).filter_map(value).collect()
}

/// Checks that no two cards overlap, and returns their corners and heights.
fn cards(page: &str) -> Vec<[f64; 3]> {
    let [corners, heights] = ["transform", "height"].map(|it| values(page, "<a class=\"card", it));
    let cards = Vec::from_iter(corners.iter().zip(heights).map(|(corner, height)| {
        let words = Vec::from_iter(corner.split(['(', ' ', ')']));
        [words[1], words[2], &height].map(|it| it.parse::<f64>().unwrap())
    }));
    for (number, [x, y, height]) in cards.iter().enumerate() {
        let overlaps = |it: &[f64; 3]| it[0] == *x && it[1] < y + height && *y < it[1] + it[2];
        assert!(!cards[..number].iter().any(overlaps), "{cards:?}");
    }
    cards
}

#[test]
fn a_denied_arrow_leads_from_the_namespaces_to_the_trace_of_its_packet() {
    let mut network = Network::new(&["n1", "n2"]);
    network.policy("no-udp", "drop", "udp");
    network.compile();
    network.count("shop_db-0", Delivered, "10.0.1.10 10.0.1.20 5432");
    network.count("shop_web-0", Delivered, "10.0.1.20 10.0.1.10 80");
    network.count("shop_db-0", Delivered, "10.0.3.2 10.0.1.20 8080");
    network.count_with(
        "shop_db-0",
        DeniedAtReceiver,
        "10.0.2.10 10.0.1.20 53",
        |it| {
            it.pattern.protocol = Some(Transport::Udp);
        },
    );
    let replica = Replica(network.into());
    let click = |page: &str| replica.get(&values(page, "<a class=\"arrow denied", "href")[0]);
    let shop = click(&replica.get("/map"));
    assert!(
        shop.contains("3 connections (1 denied) since 01:00:00 UTC"),
        "{shop}"
    );
    assert!(
        shop.contains("denied by shop/no-udp") && !shop.contains("tcp:8080"),
        "{shop}"
    );
    assert!(replica.get("/map?of=shop&routine=1").contains("tcp:8080"));
    let trace = click(&shop);
    assert!(
        trace.contains("Dropped on n2: NetworkPolicy shop/no-udp"),
        "{trace}"
    );
    // Further connections move no card.
    let more = |it: &mut Network| {
        it.count_with("shop_web-0", Delivered, "10.0.1.20 10.0.1.10 80", |it| {
            it.rise = 999
        })
    };
    more(&mut replica.0.borrow_mut());
    assert_eq!(cards(&shop).len(), 3);
    assert_eq!(cards(&shop), cards(&replica.get("/map?of=shop")));
}

#[test]
fn workloads_that_all_connect_to_each_other_are_drawn_as_senders_and_receivers() {
    let mut network = Network::new(&["n1", "n2"]);
    for number in 0..5 {
        network.pod(
            &format!("mesh/w{number}-0"),
            &format!("10.1.0.{number}"),
            "n1",
        );
    }
    network.observe();
    for (from, to) in (0..25).map(|it| (it / 5, it % 5)).filter(|it| it.0 != it.1) {
        let entry = format!("10.1.0.{from} 10.1.0.{to} 80");
        network.count(&format!("mesh_w{to}-0"), Delivered, &entry);
    }
    let replica = Replica(network.into());
    for (of, expected) in [("mesh", &[5, 5][..]), ("mesh/w0", &[4, 1, 4])] {
        let cards = cards(&replica.get(&format!("/map?of={of}")));
        let columns = cards.chunk_by(|one, other| one[0] == other[0]);
        assert_eq!(Vec::from_iter(columns.map(<[_]>::len)), expected, "{of}");
    }
}

#[test]
fn maps_of_a_thousand_workloads_stay_small_keep_denials_and_show_names_as_text() {
    let mut network = Network::new(&["n1", "n2"]);
    let address = |number: usize| format!("10.1.{}.{}", number / 250, number % 250);
    let name = |number: usize| format!("{HOSTILE}{number}-0");
    for number in 0..1_000 {
        network.pod(&format!("shop/{}", name(number)), &address(number), "n1");
    }
    network.observe();
    for (from, step) in (0..1_000).flat_map(|it| [(it, 1), (it, 7), (it, 31)]) {
        let to = (from * step + 1) % 1_000;
        let entry = format!("{} {} {}", address(from), address(to), 1 + from % 9);
        let point = if from == 777 {
            DeniedAtReceiver
        } else {
            Delivered
        };
        network.count(&format!("shop_{}", name(to)), point, &entry);
    }
    let replica = Replica(network.into());
    let shop = replica.get("/map?of=shop");
    let one = values(&shop, "<a class=\"card", "href");
    let one = replica.get(one.iter().find(|it| it.ends_with("777")).unwrap());
    assert!(
        values(&shop, "<a class=\"card", "href").contains(&"#folded".to_owned()),
        "{shop}"
    );
    for page in [shop, one] {
        assert_eq!(
            values(&page, "<a class=\"arrow denied", "href").len(),
            3,
            "{page}"
        );
        assert!((4..=20).contains(&cards(&page).len()), "{page}");
        assert!(
            page.contains("&lt;script&gt;") && !page.contains("<script>"),
            "{page}"
        );
        assert!(!page.contains(char::is_control), "{page}");
        assert!(page.len() < 100_000, "{} bytes", page.len());
    }
}
