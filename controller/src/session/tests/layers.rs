//! Sessions with layers and turns, against a switch that keeps its table.

use openflow_rs::framing::Received;
use openflow_rs::{FlowCommand, FlowDesc, FlowStats};
use proptest::prelude::*;
use weft_compiler::internal::{Layer, LayerId, NodeLayers, SharedMap};

use super::*;
use crate::visits::VISITS;

/// A [`Peer`] whose switch applies the bundles that it commits, and lists its flows.
struct Switch {
    peer: Peer,
    table: BTreeMap<EncodedKey, CompiledFlow>,
    known: KnownEntries,
    /// Changes of the open bundle.
    open: Vec<(EncodedKey, Option<CompiledFlow>)>,
    /// Number of flows that were put or removed without a need.
    needless: usize,
}

impl Switch {
    fn new() -> Switch {
        Switch {
            peer: Peer::ready(),
            table: BTreeMap::new(),
            known: KnownEntries::default(),
            open: Vec::new(),
            needless: 0,
        }
    }

    fn event(&mut self, event: Event) {
        let effects = self.peer.session.handle(event, self.peer.now);
        self.execute(effects);
    }

    fn execute(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            let bytes = match effect {
                Effect::Send(bytes) => bytes,
                Effect::SendAll(messages) => messages.to_bytes(),
                Effect::Note(_) => continue,
                effect => {
                    self.peer.reported.push(effect);
                    continue;
                }
            };
            let mut bytes = bytes::BytesMut::from(bytes);
            while let Some(received) = Received::split_from(&mut bytes).expect("valid") {
                self.take_in(received.header.xid, received.message.expect("valid"));
            }
        }
    }

    fn take_in(&mut self, xid: u32, message: Message) {
        if let Message::BundleAdd(add) = &message
            && let Ok((_, Message::FlowMod(change))) = Message::decode(&add.message)
        {
            let flow = CompiledFlow::new(change.flow).expect("it encodes");
            let is_put = change.command == FlowCommand::Add;
            self.open.push((flow.key().clone(), is_put.then_some(flow)));
        }
        let before = self.peer.answers.len();
        self.peer.take_in(xid, message);
        match self.peer.answers.range_mut(before..).last() {
            Some((_, Message::BundleControl(it))) if it.step == BundleStep::CommitReply => {
                for (key, flow) in std::mem::take(&mut self.open) {
                    self.needless += usize::from(self.table.remove(&key) == flow);
                    self.table.extend(flow.map(|flow| (key, flow)));
                }
            }
            Some((_, Message::BundleControl(_))) => self.open.clear(),
            Some((_, Message::MultipartReply(part))) => {
                if let MultipartReply::Flows(flows) = &mut part.body {
                    flows.extend(self.table.values().map(listed));
                }
            }
            _ => {}
        }
    }

    /// Passes up to this number of answers to the session.
    fn answer(&mut self, count: usize) {
        for _ in 0..count {
            let Some((xid, message)) = self.peer.answers.pop_front() else {
                return;
            };
            let (bytes, session) = (
                message.encode(xid).expect("it fits"),
                &mut self.peer.session,
            );
            match session.handle_listing((xid, &bytes), &self.known, self.peer.now) {
                Some(Outcome { effects, .. }) => self.execute(effects),
                None => self.event(Event::Received { xid, message }),
            }
        }
    }

    fn deliver(&mut self, delivery: Delivery) {
        let generation = self.peer.session.wanted.map(|last| last + 1);
        self.event(Event::Delivered(Delivery {
            generation,
            ..delivery
        }));
    }

    fn reconnect(&mut self) {
        self.peer.answers.clear();
        self.event(Event::Disconnected);
        self.event(Event::Connected);
    }
}

pub(super) fn listed(flow: &CompiledFlow) -> FlowDesc {
    FlowDesc {
        flow: flow.flow(),
        idle_timeout: 0,
        hard_timeout: (flow.flow().cookie == TAP).into(),
        flags: 0,
        importance: 0,
        stats: FlowStats::default(),
    }
}

/// The cookie of a tap's flow.
const TAP: u64 = u64::from_be_bytes(*b"taps\0\0\0\x01");

fn flow(host: u8, cookie: u8) -> Arc<CompiledFlow> {
    let text = format!("cookie={cookie},table=8,ip,nw_dst=10.0.0.{host},actions=drop");
    Arc::new(CompiledFlow::new(text.parse().expect("a flow")).expect("it encodes"))
}

/// The cookies that a key has as an own flow and in two layers, and whether the layers hide it.
type Places = (Option<u8>, [Option<u8>; 2], bool);

/// The compiler's side: desired flows, by the last byte of their destination.
#[derive(Default)]
struct Desired {
    places: BTreeMap<u8, Places>,
    entries: [SharedMap<EncodedKey, CompiledFlow>; 2],
    has_left: [bool; 2],
    own: BTreeMap<EncodedKey, Arc<CompiledFlow>>,
}

impl Desired {
    fn set(&mut self, host: u8, places: Places) {
        let before = self.places.insert(host, places).unwrap_or_default();
        for (layer, entries) in self.entries.iter_mut().enumerate() {
            if before.1[layer] != places.1[layer] {
                entries.set(
                    flow(host, 0).key(),
                    places.1[layer].map(|it| flow(host, it)),
                );
            }
        }
    }

    /// Returns the delivery of all changes since the last one, and all desired flows.
    fn deliver(&mut self) -> (Delivery, Vec<Arc<CompiledFlow>>) {
        let mut delivery = Delivery::default();
        let mut hidden = Vec::new();
        for (host, (own, shared, is_hidden)) in &self.places {
            let (key, own) = (flow(*host, 0).key().clone(), own.map(|it| flow(*host, it)));
            if own.is_some() || *is_hidden || shared.iter().all(Option::is_some) {
                hidden.push(key.clone());
            }
            if self.own.remove(&key) != own {
                delivery.flows.insert(key.clone(), own.clone());
            }
            self.own.extend(own.map(|own| (key, own)));
        }
        let mut layers = NodeLayers::default();
        for ((id, entries), has_left) in (1..).zip(&self.entries).zip(self.has_left) {
            let hidden = hidden.iter().filter(|key| entries.get(key).is_some());
            layers
                .flows
                .extend((!has_left && !entries.is_empty()).then(|| Layer {
                    id: LayerId(id),
                    entries: entries.clone(),
                    hidden: Arc::new(hidden.cloned().collect()),
                }));
        }
        let shared = layers.flows.iter().flat_map(Layer::visible);
        let mut all = Vec::from_iter(shared.chain(self.own.values()).cloned());
        all.sort_by(|one, other| one.key().cmp(other.key()));
        delivery.layers = Some(Arc::new(layers));
        (delivery, all)
    }

    fn of_one_layer(count: u8) -> Desired {
        let mut desired = Desired::default();
        (0..count).for_each(|host| desired.set(host, (None, [Some(1), None], false)));
        desired
    }
}

#[derive(Clone, Debug)]
enum Step {
    Set(Vec<(u8, Places)>),
    Toggle(usize),
    Answer(usize),
    Reconnect,
    /// The switch loses or changes a flow while it is disconnected.
    Damage(u8, Option<u8>),
}

fn step() -> impl Strategy<Value = Step> {
    let cookie = || prop::option::weighted(0.45, 0..2u8);
    let places = (cookie(), [cookie(), cookie()], prop::bool::weighted(0.1));
    prop_oneof![
        4 => prop::collection::vec((0..8u8, places), 1..5).prop_map(Step::Set),
        1 => (0..2usize).prop_map(Step::Toggle),
        5 => (1..6usize).prop_map(Step::Answer),
        1 => Just(Step::Reconnect),
        1 => (0..8u8, cookie()).prop_map(|(host, cookie)| Step::Damage(host, cookie)),
    ]
}

proptest! {
    #[test]
    fn a_switch_gets_exactly_the_missing_flows_of_its_layers(
        steps in prop::collection::vec(step(), 1..40),
    ) {
        let (mut switch, mut desired, mut all) = (Switch::new(), Desired::default(), Vec::new());
        // A flow that is listed before it is desired counts as stale, and is sent again.
        let mut has_raced = false;
        for step in steps {
            has_raced |= matches!(step, Step::Set(_) | Step::Toggle(_))
                && matches!(switch.peer.session.phase, Phase::Reading(_));
            match step {
                Step::Set(changes) => changes.into_iter().for_each(|(host, it)| desired.set(host, it)),
                Step::Toggle(layer) => desired.has_left[layer] ^= true,
                Step::Answer(count) => switch.answer(count),
                Step::Reconnect => switch.reconnect(),
                Step::Damage(host, cookie) => {
                    let key = flow(host, 0).key().clone();
                    switch.table.remove(&key);
                    let other = cookie.and_then(|it| Arc::into_inner(flow(host, it)));
                    switch.table.extend(other.map(|flow| (key, flow)));
                    switch.reconnect();
                }
            }
            let delivery;
            (delivery, all) = desired.deliver();
            switch.deliver(delivery);
        }
        switch.answer(usize::MAX);
        prop_assert!(switch.table.values().eq(all.iter().map(|it| &**it)));
        prop_assert!(switch.needless == 0 || has_raced);
        let (flows, _) = switch.peer.session.counts();
        prop_assert_eq!((flows.desired, flows.installed), (all.len(), all.len()));
        prop_assert_eq!(switch.peer.session.wanted, Some(switch.peer.session.acknowledged()));
    }
}

#[test]
fn a_session_keeps_no_reference_to_the_flows_of_its_layers() {
    let (mut switch, mut desired) = (Switch::new(), Desired::of_one_layer(200));
    switch.deliver(desired.deliver().0);
    assert_eq!(switch.peer.session.counts().0.installed, 0, "not confirmed");
    switch.answer(usize::MAX);
    switch.reconnect();
    switch.answer(usize::MAX);
    assert_eq!(switch.peer.bundles(), [200]);
    switch.known = KnownEntries::default();
    assert!(
        desired.entries[0]
            .iter()
            .all(|(_, it)| Arc::strong_count(it) == 1)
    );
}

#[test]
fn a_later_read_frees_the_flows_that_have_left_their_layer() {
    let (mut switch, mut desired) = (Switch::new(), Desired::of_one_layer(20));
    switch.deliver(desired.deliver().0);
    switch.answer(usize::MAX);
    switch.reconnect();
    switch.answer(usize::MAX);
    let removed = desired.entries[0].get(flow(3, 0).key()).map(Arc::downgrade);
    let removed = removed.expect("the layer has it");
    desired.set(3, (None, [None, None], false));
    switch.deliver(desired.deliver().0);
    switch.answer(usize::MAX);
    assert!(removed.strong_count() > 0, "the first read has kept it");
    switch.peer.now += known::LIFETIME;
    switch.reconnect();
    switch.answer(usize::MAX);
    assert_eq!((removed.strong_count(), switch.table.len()), (0, 19));
}

#[test]
fn a_read_visits_only_the_flows_of_a_layer_that_differ_and_repairs_them() {
    let visits_among = |count: u8| {
        let (mut switch, mut desired) = (Switch::new(), Desired::of_one_layer(count));
        switch.deliver(desired.deliver().0);
        // The flows are installed, decoded once, and numbered once.
        for _ in 0..3 {
            switch.answer(usize::MAX);
            switch.reconnect();
        }
        // While the controller is away, flows are lost, edited by hand, changed and removed.
        switch.table.remove(flow(0, 0).key());
        let edited = Arc::into_inner(flow(1, 9)).expect("the only reference");
        switch.table.insert(edited.key().clone(), edited);
        desired.set(2, (None, [Some(2), None], false));
        desired.set(3, (None, [None, None], false));
        let (delivery, all) = desired.deliver();
        switch.deliver(delivery);
        let before = VISITS.get();
        switch.answer(usize::MAX);
        assert_eq!(switch.peer.bundles(), [count.into(), 4]);
        assert!(switch.table.values().eq(all.iter().map(|it| &**it)));
        VISITS.get() - before
    };
    assert_eq!(visits_among(250), visits_among(10));
}

#[test]
fn a_refused_flow_of_a_layer_is_reported_and_the_others_are_installed() {
    let (mut switch, mut desired) = (Switch::new(), Desired::of_one_layer(20));
    switch.peer.refused.insert("10.0.0.7");
    switch.deliver(desired.deliver().0);
    switch.answer(usize::MAX);
    assert_eq!(refused(&switch.peer.reported), [["10.0.0.7"]]);
    assert_eq!(switch.table.len(), 19);
    assert_eq!(acknowledged(&switch.peer.reported), [2]);
}

#[test]
fn a_session_reads_in_its_turn_and_sends_changes_while_an_audit_waits() {
    let mut peer = Peer::ready();
    let grant = |peer: &mut Peer| {
        peer.event(Event::Delivered(Delivery {
            has_turn: true,
            ..Delivery::default()
        }));
        peer.answer();
    };
    peer.session.take_turns();
    peer.event(Event::Disconnected);
    peer.event(Event::Connected);
    peer.answer();
    peer.pass(RECHECK);
    assert_eq!((peer.reads, peer.session.need()), (1, Some(Need::Repair)));
    grant(&mut peer);
    assert_eq!((peer.reads, peer.session.need()), (2, None));
    peer.pass(RECHECK * 2);
    peer.deliver(&["10.0.0.1"], 2);
    peer.answer();
    assert_eq!(acknowledged(&peer.reported), [2]);
    assert_eq!((peer.reads, peer.session.need()), (2, Some(Need::Audit)));
    grant(&mut peer);
    assert_eq!(peer.reads, 3);
}

#[test]
fn a_read_keeps_the_entries_of_a_tap_until_its_connection_ends() {
    let mut switch = Switch::new();
    let text = format!("cookie={TAP},table=8,actions=drop");
    let tap = CompiledFlow::new(text.parse().expect("a flow")).expect("it encodes");
    switch.table.insert(tap.key().clone(), tap);
    switch.peer.meters.push(openflow_rs::Meter {
        id: weft_compiler::tap::FIRST_METER,
        flags: 0,
        bands: Vec::new(),
    });
    let begin_read = |switch: &mut Switch| {
        switch.peer.session.disturbed = true;
        switch.peer.now += Duration::from_secs(1);
        switch.event(Event::Tick);
    };
    begin_read(&mut switch);
    switch.deliver(Delivery {
        has_taps: true,
        ..Delivery::default()
    });
    for (reads, entries) in [(2, 1), (3, 1), (4, 0)] {
        switch.answer(usize::MAX);
        let found = (switch.table.len(), switch.peer.meters.len());
        assert_eq!((switch.peer.reads, found), (reads, (entries, entries)));
        match reads {
            2 => begin_read(&mut switch),
            _ => switch.reconnect(),
        }
    }
}
