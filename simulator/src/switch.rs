//! A switch as its OpenFlow connections see it: roles, bundles, and replies (OpenFlow 1.5).
//!
//! Nearly all messages add a flow or a group to a bundle. These are looked up in the [`Pool`] by
//! their bytes, and decoded only if no switch has received them before.

mod groups;
mod host;
mod pool;
pub(crate) mod record;
mod roles;
mod statistics;
mod tables;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use openflow_rs::{
    BundleControl, BundleStep, ControllerRole, ErrorMessage, Features, HEADER_LENGTH, Hello,
    Message, MultipartRequest, SwitchConfig, TlvCommand, TlvMapping, TlvTableMod, TlvTableReply,
};
use tokio::sync::Notify;

use self::host::Host;
pub(crate) use self::pool::Pool;
pub(crate) use self::statistics::Listing;
use self::statistics::Reply;
use self::tables::{Change, Tables};
use crate::Behaviour;
use crate::database::Ofports;

/// The size of a switch's tables, and totals since its node was added.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Activity {
    /// Number of installed flows.
    pub flows: usize,
    /// Number of installed groups.
    pub groups: usize,
    /// Number of acknowledged changes of flows and groups.
    pub changes: u64,
    /// Time of the last of them.
    pub changed_at: Option<Instant>,
    /// Number of changes that the switch has refused.
    pub refusals: u64,
    /// Number of accepted OpenFlow connections.
    pub connections: u64,
    /// Bytes of OpenFlow from controllers.
    pub received_bytes: u64,
    /// Bytes of OpenFlow to controllers.
    pub sent_bytes: u64,
    /// True if a connection that may write has probed the host. weft probes it as soon as it has
    /// read the switch and installed the missing flows. Without a host, the read counts.
    pub is_served: bool,
}

pub(crate) struct Switch {
    /// True in the mode policy-only, where no host has a port.
    pub(crate) lacks_host: bool,
    datapath_id: u64,
    ofports: Ofports,
    tables: Tables,
    options: Vec<TlvMapping>,
    config: SwitchConfig,
    /// The latest generation of a request for a role.
    generation: Option<u64>,
    peers: BTreeMap<PeerId, Peer>,
    host: Host,
    activity: Activity,
}

/// Number of a connection, which is never used again.
pub(crate) type PeerId = u64;

struct Peer {
    output: Vec<u8>,
    /// Notified if another peer has caused output.
    wake: Arc<Notify>,
    role: ControllerRole,
    /// The open bundles by their ID.
    bundles: BTreeMap<u32, Bundle>,
    monitors_flows: bool,
    has_probed: bool,
    /// True if it has requested a list or counts since the last [`Switch::prompt`].
    has_read: bool,
}

/// Changes with their transaction IDs.
type Bundle = Vec<(u32, Change)>;

/// The next task of a connection after a message.
pub(crate) enum Step {
    Continue,
    /// A bundle was committed, and the reply is not sent yet.
    Committed,
    /// This list must be sent before the next message is handled.
    List(Listing),
}

/// Why a request fails.
enum Refusal {
    /// Type and code of the error that Open vSwitch sends.
    Error(u16, u16),
    /// A real switch might execute this request.
    Unsupported(String),
}

impl Switch {
    pub(crate) fn new(datapath_id: u64, ofports: Ofports) -> Switch {
        Switch {
            lacks_host: false,
            datapath_id,
            ofports,
            tables: Tables::default(),
            options: Vec::new(),
            config: SwitchConfig {
                flags: 0,
                miss_send_len: 0,
            },
            generation: None,
            peers: BTreeMap::new(),
            host: Host::default(),
            activity: Activity::default(),
        }
    }

    /// Forgets everything that a restarted `ovs-vswitchd` has lost.
    pub(crate) fn crash(&mut self) {
        *self = Switch {
            activity: self.activity,
            lacks_host: self.lacks_host,
            ..Switch::new(self.datapath_id, self.ofports.clone())
        };
    }

    pub(crate) fn activity(&self) -> Activity {
        let serves = |peer: &Peer| peer.has_probed && peer.role != ControllerRole::Slave;
        Activity {
            flows: self.tables.flows.values().map(|table| table.len()).sum(),
            groups: self.tables.groups.len(),
            is_served: self.peers.values().any(serves),
            ..self.activity
        }
    }

    pub(crate) fn connect(&mut self, wake: Arc<Notify>) -> PeerId {
        self.activity.connections += 1;
        let id = self.activity.connections;
        let peer = Peer {
            output: Vec::new(),
            wake,
            role: ControllerRole::Equal,
            bundles: BTreeMap::new(),
            monitors_flows: false,
            has_probed: false,
            has_read: false,
        };
        self.peers.insert(id, peer);
        self.send(id, 0, &Message::Hello(Hello::of_1_5()));
        id
    }

    pub(crate) fn disconnect(&mut self, id: PeerId) {
        self.peers.remove(&id);
    }

    pub(crate) fn send_bytes(&mut self, id: PeerId, messages: &[u8]) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.output.extend_from_slice(messages);
        }
    }

    /// Sends an echo request to a peer that has read the switch and not yet probed the host.
    ///
    /// If the switch needs no change, weft probes only at its next event. That may be seconds
    /// later, and [`Activity::is_served`] would be as late.
    pub(crate) fn prompt(&mut self, id: PeerId) {
        if let Some(peer) = self.peers.get_mut(&id)
            && std::mem::take(&mut peer.has_read)
            && !peer.has_probed
        {
            peer.has_probed = self.lacks_host;
            peer.push(0, &Message::EchoRequest(Bytes::new()));
        }
    }

    /// Sends a packet-in to the peers that may write.
    pub(crate) fn punt(&mut self, packet: &Message) {
        let peers = self.peers.values_mut();
        for peer in peers.filter(|it| it.role != ControllerRole::Slave) {
            peer.push(0, packet);
            peer.wake.notify_one();
        }
    }

    pub(crate) fn take_output(&mut self, id: PeerId) -> Vec<u8> {
        let peer = self.peers.get_mut(&id);
        let output = peer.map_or_else(Vec::new, |peer| std::mem::take(&mut peer.output));
        self.activity.sent_bytes += output.len() as u64;
        output
    }

    /// Handles one complete message.
    pub(crate) fn receive(
        &mut self,
        id: PeerId,
        message: &[u8],
        behaviour: Behaviour,
        pool: &mut Pool,
    ) -> Step {
        self.activity.received_bytes += message.len() as u64;
        let outcome = self.execute(id, message, behaviour, pool);
        outcome.unwrap_or_else(|refusal| {
            self.refuse(id, long(message, 4), message, refusal, pool);
            Step::Continue
        })
    }

    fn execute(
        &mut self,
        id: PeerId,
        bytes: &[u8],
        behaviour: Behaviour,
        pool: &mut Pool,
    ) -> Result<Step, Refusal> {
        // The node has crashed since this connection was accepted.
        let Some(peer) = self.peers.get_mut(&id) else {
            return Ok(Step::Continue);
        };
        let (kind, xid) = (bytes[1], long(bytes, 4));
        if peer.role == ControllerRole::Slave && WRITES.contains(&kind) {
            return Err(IS_SECONDARY);
        }
        if kind == BUNDLE_ADD {
            let inner = bytes.get(16..16 + usize::from(short(bytes, 18)));
            let inner = inner.filter(|it| it.len() >= HEADER_LENGTH);
            let change = Change::parse(inner.ok_or(BAD_LENGTH)?, pool)?;
            let bundle = peer.bundles.entry(long(bytes, 8)).or_default();
            bundle.push((xid, change));
            return Ok(Step::Continue);
        }
        let reply = match decode(bytes)? {
            Message::EchoRequest(data) => Some(Message::EchoReply(data)),
            Message::BarrierRequest => Some(Message::BarrierReply),
            Message::FeaturesRequest => Some(Message::FeaturesReply(self.features())),
            Message::GetConfigRequest => Some(Message::GetConfigReply(self.config)),
            Message::RoleRequest(role) => Some(Message::RoleReply(self.change_role(id, role)?)),
            Message::TlvTableRequest => Some(Message::TlvTableReply(TlvTableReply {
                space_max: 256,
                fields_max: 64,
                mappings: self.options.clone(),
            })),
            Message::BundleControl(control) => {
                return self.control_bundle(id, xid, control, behaviour, pool);
            }
            Message::MultipartRequest(request) => {
                peer.has_read = true;
                peer.monitors_flows |= matches!(
                    request.body,
                    MultipartRequest::Unknown { kind, .. } if kind == statistics::FLOW_MONITOR
                );
                match statistics::reply(&self.tables, &self.ofports, xid, request.body, pool)? {
                    Reply::Whole(reply) => Some(reply),
                    Reply::List(listing) => return Ok(Step::List(listing)),
                }
            }
            Message::PacketOut(packet) => {
                for reply in self.host.replies(&packet) {
                    peer.has_probed = true;
                    peer.push(0, &reply);
                }
                None
            }
            other => {
                self.configure(id, other, bytes, pool)?;
                None
            }
        };
        if let Some(reply) = reply {
            self.send(id, xid, &reply);
        }
        Ok(Step::Continue)
    }

    /// Executes a message that has no reply.
    fn configure(
        &mut self,
        id: PeerId,
        message: Message,
        bytes: &[u8],
        pool: &mut Pool,
    ) -> Result<(), Refusal> {
        match message {
            Message::FlowMod(_) | Message::GroupMod(_) => {
                let change = Change::parse(bytes, pool)?;
                self.tables.apply(&change, pool)?;
                self.changed(id, &[(0, change)]);
            }
            Message::MeterMod(change) => self.tables.change_meter(change, pool)?,
            Message::SetConfig(config) => self.config = config,
            Message::TlvTableMod(TlvTableMod { command, mappings }) => match command {
                TlvCommand::Add => self.options.extend(mappings),
                TlvCommand::Delete => self.options.retain(|it| !mappings.contains(it)),
                TlvCommand::Clear => self.options.clear(),
            },
            // These concern only packets and connections, which this switch does not have.
            Message::SetAsync(_)
            | Message::SetPacketInFormat(_)
            | Message::SetControllerId(_)
            | Message::CtFlushZone(_)
            | Message::CtFlush(_) => {}
            Message::Hello(_) | Message::EchoReply(_) | Message::Error(_) => {}
            _ => return Err(Refusal::Unsupported(format!("message type {}", bytes[1]))),
        }
        Ok(())
    }

    fn control_bundle(
        &mut self,
        id: PeerId,
        xid: u32,
        control: BundleControl,
        behaviour: Behaviour,
        pool: &mut Pool,
    ) -> Result<Step, Refusal> {
        let bundles = &mut self.peers.get_mut(&id).ok_or(BAD_BUNDLE)?.bundles;
        let (step, next) = match (control.step, bundles.remove(&control.id)) {
            (BundleStep::OpenRequest, None) => {
                bundles.insert(control.id, Bundle::new());
                (BundleStep::OpenReply, Step::Continue)
            }
            (BundleStep::CloseRequest, Some(bundle)) => {
                bundles.insert(control.id, bundle);
                (BundleStep::CloseReply, Step::Continue)
            }
            (BundleStep::DiscardRequest, Some(_)) => (BundleStep::DiscardReply, Step::Continue),
            (BundleStep::CommitRequest, Some(bundle)) => {
                if behaviour != Behaviour::Lying {
                    self.commit(id, &bundle, pool)?;
                }
                self.changed(id, &bundle);
                (BundleStep::CommitReply, Step::Committed)
            }
            _ => return Err(BAD_BUNDLE),
        };
        let reply = BundleControl {
            step,
            flags: 0,
            ..control
        };
        self.send(id, xid, &Message::BundleControl(reply));
        Ok(next)
    }

    /// Applies all changes or none.
    fn commit(&mut self, id: PeerId, bundle: &Bundle, pool: &mut Pool) -> Result<(), Refusal> {
        let mut next = self.tables.clone();
        for (xid, change) in bundle {
            if let Err(refusal) = next.apply(change, pool) {
                self.refuse(id, *xid, &change.header(*xid), refusal, pool);
                return Err(MESSAGE_FAILED);
            }
        }
        self.tables = next;
        Ok(())
    }

    /// Counts changes, and sends one report to each flow monitor if they concern flows.
    fn changed(&mut self, author: PeerId, changes: &[(u32, Change)]) {
        if !changes.is_empty() {
            self.activity.changes += changes.len() as u64;
            self.activity.changed_at = Some(Instant::now());
        }
        let Some(table) = changes.iter().find_map(|(_, change)| change.table()) else {
            return;
        };
        for (id, peer) in self.peers.iter_mut().filter(|(_, it)| it.monitors_flows) {
            let report = match *id == author {
                true => statistics::own_change(),
                false => statistics::foreign_change(table),
            };
            peer.push(0, &report);
            peer.wake.notify_one();
        }
    }

    fn refuse(&mut self, id: PeerId, xid: u32, request: &[u8], why: Refusal, pool: &mut Pool) {
        self.activity.refusals += 1;
        let (kind, code) = match why {
            Refusal::Error(kind, code) => (kind, code),
            Refusal::Unsupported(request) => {
                pool.unsupported.insert(request);
                BAD_TYPE
            }
        };
        let error = ErrorMessage {
            kind,
            code,
            experimenter: None,
            data: Bytes::copy_from_slice(&request[..request.len().min(64)]),
        };
        self.send(id, xid, &Message::Error(error));
    }

    fn send(&mut self, id: PeerId, xid: u32, message: &Message) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.push(xid, message);
        }
    }

    fn features(&self) -> Features {
        Features {
            datapath_id: self.datapath_id,
            buffers: 0,
            tables: tables::TABLES,
            auxiliary_id: 0,
            capabilities: CAPABILITIES,
            reserved: 0,
        }
    }
}

impl Peer {
    fn push(&mut self, xid: u32, message: &Message) {
        let bytes = message.encode(xid).expect("long replies are sent in parts");
        self.output.extend_from_slice(&bytes);
    }
}

fn decode(message: &[u8]) -> Result<Message, Refusal> {
    let unknown = |error| Refusal::Unsupported(format!("a message with this error: {error}"));
    Ok(Message::decode(message).map_err(unknown)?.1)
}

/// Reads 16 bits at an offset. Returns 0 beyond the end.
pub(crate) fn short(bytes: &[u8], at: usize) -> u16 {
    let field = bytes.get(at..).and_then(<[u8]>::first_chunk);
    field.map_or(0, |field| u16::from_be_bytes(*field))
}

/// Reads 32 bits at an offset. Returns 0 beyond the end.
fn long(bytes: &[u8], at: usize) -> u32 {
    let field = bytes.get(at..).and_then(<[u8]>::first_chunk);
    field.map_or(0, |field| u32::from_be_bytes(*field))
}

const FLOW_MOD: u8 = 14;
const GROUP_MOD: u8 = 15;
const BUNDLE_ADD: u8 = 34;
/// Types that a slave may not send. The numbers are packet-out, meter mod and bundle control.
const WRITES: [u8; 6] = [FLOW_MOD, GROUP_MOD, BUNDLE_ADD, 13, 29, 33];
/// `OFPC_*`: statistics of flows, tables, ports, groups and queues, and bundles.
const CAPABILITIES: u32 = 0x24f;
/// `OFPBRC_BAD_TYPE`
const BAD_TYPE: (u16, u16) = (1, 1);
/// `OFPBRC_IS_SECONDARY`
const IS_SECONDARY: Refusal = Refusal::Error(1, 10);
/// `OFPBFC_BAD_ID`
const BAD_BUNDLE: Refusal = Refusal::Error(17, 2);
/// `OFPBFC_MSG_BAD_LEN`
const BAD_LENGTH: Refusal = Refusal::Error(17, 8);
/// `OFPBFC_MSG_FAILED`
const MESSAGE_FAILED: Refusal = Refusal::Error(17, 13);
