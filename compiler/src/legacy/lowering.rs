//! *Lowering*: translates a logical flow into OpenFlow flows that do the same.

use openflow_rs::{Action, Ct};
use weft_expr::Sets;

use super::flows::{LogicalFlow, Stage};
use crate::output::logical_flow::Names;
use crate::output::lowering as private;
pub use crate::output::lowering::{Conjunction, LowerError, Lowered};
use crate::pipeline::stage::Stage as PrivateStage;

/// Translates a logical flow into OpenFlow flows. Returns none if the flow can match no packet,
/// because it names a port that does not exist.
///
/// # Errors
/// If the match is invalid or too large, or if an action names something that does not exist.
pub fn lower(
    flow: &LogicalFlow,
    names: &mut dyn Names,
    sets: &dyn Sets,
) -> Result<Lowered, LowerError> {
    let mut lowered = private::lower(&flow.private(), names, sets)?;
    for flow in &mut lowered.flows {
        skip_private_stages(&mut flow.actions);
    }
    Ok(lowered)
}

/// Changes each jump so that it reaches a stage in which the caller can have flows.
fn skip_private_stages(actions: &mut [Action]) {
    for action in actions {
        match action {
            Action::Clone(inner) => skip_private_stages(inner),
            Action::Resubmit { table }
            | Action::Ct(Ct {
                table: Some(table), ..
            }) => {
                let stage = PrivateStage::ALL
                    .iter()
                    .find(|it| it.table().get() == *table);
                let public = stage.and_then(|it| Stage::reached_from(*it));
                *table = public.map_or(*table, |it| it.table().get());
            }
            _ => {}
        }
    }
}
