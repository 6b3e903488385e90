//! Generates `docs/design/pipeline.md` from the tables of this folder.

use std::fmt::Write as _;

use weft_expr::Pipeline;

use super::stage::Stage;
use super::{
    DatapathKind, FIRST_BALANCER_GROUP, FIRST_MULTICAST_KEY, OPTION_CLASS, OPTION_LENGTH,
    OPTION_TYPE, PortKey, TUNNEL_OFPORT, meter, register, table, zone,
};
use crate::punts::packet::kind::{PORT_METERS, Unit, meters};

/// Returns the text of `docs/design/pipeline.md`.
#[must_use]
pub fn markdown() -> String {
    let mut text = String::from(INTRODUCTION);
    write_tables(&mut text);
    write_stages(&mut text);
    write_registers(&mut text);
    write_keys(&mut text);
    write_meters(&mut text);
    write_zones(&mut text);
    text
}

fn write_tables(text: &mut String) {
    text.push_str("\n## OpenFlow tables\n\n| tables | name | job |\n| --- | --- | --- |\n");
    let mut rows: Vec<(u8, String)> = table::ALL
        .iter()
        .map(|table| {
            let row = format!("| {} | {} | {} |\n", table.id, table.name, table.job);
            (table.id.get(), row)
        })
        .collect();
    for (kind, pipeline, name) in PIPELINES {
        let (first, last) = kind.tables(pipeline);
        rows.push((
            first,
            format!("| {first} – {last} | {name} | the stages below |\n"),
        ));
    }
    rows.sort();
    for (_, row) in rows {
        text.push_str(&row);
    }
}

fn write_stages(text: &mut String) {
    for (kind, pipeline, name) in PIPELINES {
        let _ = write!(
            text,
            "\n## Stages of {name}\n\n| number | table | stage | job |\n| --- | --- | --- | --- |\n"
        );
        for stage in Stage::ALL {
            if stage.kind() == kind && stage.pipeline() == pipeline {
                let (number, table, job) = (stage.number(), stage.table(), stage.job());
                let _ = writeln!(text, "| {number} | {table} | `{stage}` | {job} |");
            }
        }
    }
}

fn write_registers(text: &mut String) {
    text.push_str(
        "\n## Registers\n\n| field | bits | name | meaning |\n| --- | --- | --- | --- |\n",
    );
    for field in register::ALL {
        let high = field.low.saturating_add(field.width).saturating_sub(1);
        let _ = writeln!(
            text,
            "| {} | {} – {high} | {} | {} |",
            field.field, field.low, field.name, field.meaning
        );
    }
    text.push_str("\n| register | where | meaning |\n| --- | --- | --- |\n");
    for register::RegisterUse {
        register,
        place,
        meaning,
    } in register::USES
    {
        let _ = writeln!(text, "| `{register}` | {place} | {meaning} |");
    }
}

fn write_keys(text: &mut String) {
    let _ = write!(
        text,
        "\n## Keys, groups and cookies\n\n\
         - Datapath keys have 24 bits and are never 0; port keys are 1 to 0x7fff, multicast groups {FIRST_MULTICAST_KEY:#x} (flood), {:#x} (elsewhere), {:#x} (unknown) and {:#x} (nodes that learn neighbours). Datapath and port keys are \
         derived from the row's UUID, so a restarted controller derives the same ones.\n\
         - The tunnel is OpenFlow port {TUNNEL_OFPORT} on every node. A Geneve option of class {OPTION_CLASS:#06x}, type {OPTION_TYPE:#04x} and {OPTION_LENGTH} bytes carries the \
         ingress port's key in bits 16 to 30 and the egress port's in bits 0 to 15, as in OVN.\n\
         - A multicast group has the number of its switch's key times 8. Add 0 for the group of ports on this node, and 1 for the group of other nodes that hold ports of the switch. \
         Add 2 and 3 for the same groups, limited to ports that accept packets to unknown MACs. Add 4 for the nodes that learn neighbours. Groups of load balancers have numbers from {FIRST_BALANCER_GROUP:#x}, and those that [choose a holder](edge.md) from {:#x}.\n\
         - With [encryption](encryption.md), group 1 sends all tunnel packets, and bit 11 of pkt_mark marks them.\n\
         - Packets of [watches and holders](edge.md#packets-without-a-datapath) have the datapath key 0.\n\
         - The cookie of a flow is a hash of its logical flow. Flows of the tables between the pipelines have no logical flow, and the cookie 0.\n",
        PortKey::ELSEWHERE.get(),
        PortKey::UNKNOWN.get(),
        PortKey::LEARNERS.get(),
        super::GroupId::holder(1).get(),
    );
}

fn write_meters(text: &mut String) {
    text.push_str(
        "\n## Meters\n\nMeters limit the packets that a node sends to the controller. A node has only the meters that its flows use. Those from 2001 on belong to [taps](../reference/examining.md#what-stays-on-a-switch), and those from 16777217 on to [QoS](../reference/qos.md).\n\n\
         | number | packets per second | burst | packets |\n| --- | --- | --- | --- |\n",
    );
    for meter in meters() {
        let (id, meaning) = (meter.id, meter.meaning);
        let rate = match meter.unit {
            Unit::Packets => meter.rate.to_string(),
            Unit::Kilobits => format!("{} kilobits", meter.rate),
        };
        let _ = writeln!(text, "| {id} | {rate} | {rate} | {meaning} |");
    }
    let (first, last) = (meter::meter_of_rate(0), meter::meter_of_rate(u32::MAX));
    let _ = writeln!(
        text,
        "| {first} – {last} | 1 – {0} | as the rate | packets of ACLs with a `meter` |",
        meter::MAX_RATE
    );
    for meters in PORT_METERS {
        let (base, rate, meaning) = (meters.base, meters.rate, meters.meaning);
        let _ = writeln!(
            text,
            "| {base} + OpenFlow port | {rate} | {rate} | {meaning} |"
        );
    }
}

fn write_zones(text: &mut String) {
    text.push_str("\n## Conntrack zones\n\n| zones | owners | use |\n| --- | --- | --- |\n");
    for zones in zone::ALL {
        let zone::Zones {
            name,
            first,
            last,
            job,
        } = zones;
        let _ = writeln!(text, "| {first} – {last} | {name} | {job} |");
    }
}

const PIPELINES: [(DatapathKind, Pipeline, &str); 4] = [
    (DatapathKind::Switch, Pipeline::Ingress, "switch ingress"),
    (DatapathKind::Router, Pipeline::Ingress, "router ingress"),
    (DatapathKind::Switch, Pipeline::Egress, "switch egress"),
    (DatapathKind::Router, Pipeline::Egress, "router egress"),
];

const INTRODUCTION: &str = "\
# The pipeline

Generated from `compiler/src/pipeline/` by `cargo xtask docs`; edit the tables there, not this page.

A packet starts in table 0. From a port it enters the ingress pipeline of the port's switch; from the tunnel of a known node it continues where the sending node stopped. \
Switches and routers have separate tables, so a flow that all datapaths of a kind share needs no match on the datapath. \
A packet that no flow matches is dropped.
";
