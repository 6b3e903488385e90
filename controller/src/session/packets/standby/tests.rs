//! When a candidate flushes the connections of an egress address.

use super::*;

/// Returns the translation to an address, in a zone that all addresses share.
fn translation(host: u8) -> Directive {
    Directive::Translate(33_100, [192, 0, 2, host].into())
}

/// Returns the address of `translation(7)`, with the watch ports of the preferred candidates.
fn held(preferred: &[u16]) -> Directive {
    Directive::Hold(HeldAddress {
        address: [192, 0, 2, 7].into(),
        preferred: preferred.to_vec(),
        outlet: (weft_expr::Mac([10, 0, 0, 0, 0, 1]), 3),
    })
}

struct Node {
    standby: Standby,
    now: Instant,
    /// Number of requests for the ports.
    requests: usize,
}

impl Node {
    fn with(directives: &[Directive]) -> Node {
        let mut node = Node {
            standby: Standby::default(),
            now: Instant::now(),
            requests: 0,
        };
        node.install(directives);
        node
    }

    fn install(&mut self, directives: &[Directive]) {
        for it in directives {
            self.standby.directive_changed(&it.key(), Some(it));
        }
        self.standby.start(self.now);
    }

    /// Reports these states of the watch in a row. Returns the number of flushes that follow.
    fn flushes_after(&mut self, states: &[u32]) -> usize {
        let mut effects = Vec::new();
        for state in states {
            let port = PortDesc {
                port: PortNo::from_u16(0x80ea),
                address: [0; 6],
                name: "patch-watch-1".into(),
                config: 0,
                state: *state,
                properties: bytes::Bytes::new(),
            };
            self.standby.observe([&port], self.now);
            self.standby.run(self.now, &mut effects);
        }
        self.now += DELAY;
        self.standby.run(self.now, &mut effects);
        self.requests += effects.len();
        let flushes = std::mem::take(&mut self.standby.flushes);
        for flush in &flushes {
            let is_shared = self.standby.translations.len() > 1;
            let own = (Some(33_100), is_shared.then(|| [192, 0, 2, 7].into()));
            assert_eq!((flush.zone, flush.reply.destination), own);
        }
        flushes.len()
    }
}

#[test]
fn a_standby_flushes_once_after_each_return_of_the_preferred_candidate() {
    let mut node = Node::with(&[translation(7), held(&[0x80ea])]);
    for (states, flushes) in [
        (&[][..], 0),
        (&[LIVE], 1),
        (&[LIVE], 0),
        (&[0], 0),
        // The node is the holder again before the flush is due.
        (&[LIVE, 0], 0),
        (&[LIVE], 1),
        (&[0, LIVE], 1),
    ] {
        assert_eq!(node.flushes_after(states), flushes, "{states:?}");
    }
    assert_eq!(node.requests, 1);
}

#[test]
fn the_first_candidate_flushes_only_when_it_is_no_longer_the_first() {
    let mut node = Node::with(&[translation(7), held(&[])]);
    assert_eq!((node.flushes_after(&[LIVE]), node.requests), (0, 0));
    node.install(&[held(&[0x80ea])]);
    assert_eq!(node.flushes_after(&[]), 1);
}

#[test]
fn a_new_connection_to_the_switch_asks_for_the_watches_again() {
    let mut node = Node::with(&[translation(7), held(&[0x80ea])]);
    assert_eq!(node.flushes_after(&[LIVE]), 1);
    node.standby.stop();
    node.install(&[]);
    assert_eq!((node.flushes_after(&[]), node.requests), (0, 2));
    assert_eq!(node.flushes_after(&[LIVE]), 1);
}

#[test]
fn after_an_absence_the_first_candidate_flushes_once_when_its_switch_answers() {
    let mut node = Node::with(&[translation(7), held(&[])]);
    node.standby.note_absence();
    assert_eq!((node.flushes_after(&[]), node.requests), (0, 1));
    // The switch has sent this report before it closed the connection.
    assert_eq!(node.flushes_after(&[0]), 0);
    node.standby.stop();
    assert_eq!((node.flushes_after(&[]), node.requests), (0, 1));
    node.install(&[]);
    assert_eq!((node.flushes_after(&[]), node.requests), (0, 2));
    for flushes in [1, 0] {
        node.standby.listed(&[], node.now);
        assert_eq!(node.flushes_after(&[]), flushes);
    }
}

#[test]
fn another_address_in_the_same_zone_keeps_its_connections() {
    let mut node = Node::with(&[translation(7), translation(8), held(&[0x80ea])]);
    assert_eq!(node.flushes_after(&[LIVE]), 1);
}

#[test]
fn the_address_of_a_load_balancer_is_not_flushed() {
    let mut node = Node::with(&[held(&[0x80ea])]);
    assert_eq!((node.flushes_after(&[LIVE]), node.requests), (0, 0));
}
