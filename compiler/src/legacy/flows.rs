//! The public forms of stages and logical flows. They have only the 45 stages of commit 7a71c02e.
//! The others serve rows that the public [`Input`](crate::Input) cannot deliver, so they only pass
//! the packets of its users on.

use std::borrow::Cow;
use std::fmt;
use std::sync::OnceLock;

use weft_expr::{Action, Expr, Pipeline};

use crate::output::logical_flow::{self as private, Datapath, Owner, Scope};
use crate::pipeline::stage::Stage as PrivateStage;
use crate::pipeline::{Cookie, DatapathKind, TableId, priority};

macro_rules! frozen_stages {
    ($($variant:ident)*) => {
        /// A stage of a logical pipeline.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Stage {
            $(#[doc = "[`Stage::job`] describes it."] $variant,)*
        }

        impl Stage {
            /// Every stage, in the order of the pipelines.
            pub const ALL: &'static [Stage] = &[$(Stage::$variant),*];

            pub(crate) const fn private(self) -> PrivateStage {
                match self { $(Stage::$variant => PrivateStage::$variant,)* }
            }

            /// Returns the public form of a stage. `None` if it has none.
            pub(crate) const fn of(stage: PrivateStage) -> Option<Stage> {
                match stage { $(PrivateStage::$variant => Some(Stage::$variant),)* _ => None }
            }
        }
    };
}

frozen_stages! {
    LsInCheckPortSec LsInIpPortSec LsInNdPortSec LsInPreAcl LsInAcl
    LsInPreLb LsInPreStateful LsInLb LsInLbSnat LsInHairpin
    LsInPoliced LsInTrack LsInAclAfterLb LsInStateful LsInArpRsp
    LsInL2Lkup LsInLocate LsInOwn LsInOwnThen LsInPortLkup
    LsInPortThen LrInAdmission LrInIpInput LrInUnsnat LrInDefrag
    LrInDnat LrInIpRouting LrInIpTtl LrInIpRoutingEcmp LrInChkPktLen
    LrInLargerPkts LrInArpResolve LrInLocal LsOutUnsnat LsOutPreLb
    LsOutPoliced LsOutTrack LsOutAcl LsOutStateful LsOutCheckPortSec
    LsOutApplyPortSec LrOutLocate LrOutUndnat LrOutSnat LrOutDelivery
}

impl Stage {
    /// Returns the name, as `lflow-list` prints it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.private().name()
    }

    /// Returns a description of the stage's job.
    #[must_use]
    pub const fn job(self) -> &'static str {
        self.private().job()
    }

    /// Returns the number of the stage in its pipeline.
    #[must_use]
    pub const fn number(self) -> u8 {
        self.private().number()
    }

    /// Returns the kind of datapath that has the stage.
    #[must_use]
    pub const fn kind(self) -> DatapathKind {
        self.private().kind()
    }

    /// Returns the pipeline that the stage belongs to.
    #[must_use]
    pub const fn pipeline(self) -> Pipeline {
        self.private().pipeline()
    }

    /// Returns the OpenFlow table of the stage.
    #[must_use]
    pub const fn table(self) -> TableId {
        self.private().table()
    }

    /// Returns true if packets enter the stage only by an action that names it, or from another
    /// such stage.
    #[must_use]
    pub const fn is_called(self) -> bool {
        self.private().is_called()
    }

    /// Returns the stage that `next` continues in. `None` if no stage follows.
    #[must_use]
    pub fn following(self) -> Option<Stage> {
        Stage::reached_from(self.private().following()?)
    }

    /// Returns the first stage of a pipeline.
    #[must_use]
    pub fn first(kind: DatapathKind, pipeline: Pipeline) -> Option<Stage> {
        Stage::reached_from(PrivateStage::first(kind, pipeline)?)
    }

    /// Returns the stage with this number. `None` if there is none.
    #[must_use]
    pub fn find(kind: DatapathKind, pipeline: Pipeline, number: u8) -> Option<Stage> {
        Stage::of(PrivateStage::find(kind, pipeline, number)?)
    }

    /// Returns the first public stage that a packet in `stage` reaches.
    pub(super) fn reached_from(stage: PrivateStage) -> Option<Stage> {
        std::iter::successors(Some(stage), |it| it.following()).find_map(Stage::of)
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.private().fmt(f)
    }
}

/// A logical flow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogicalFlow {
    /// Its datapath.
    pub datapath: Datapath,
    /// Its stage.
    pub stage: Stage,
    /// Among the matching flows of a stage, the one with the highest priority applies.
    pub priority: u16,
    /// Condition for packets.
    pub matches: Expr,
    /// Actions that run on matching packets.
    pub actions: Vec<Action>,
    /// The nodes that need the flow.
    pub scope: Scope,
    /// The row that the flow was made from. `None` for flows that every topology has.
    pub owner: Option<Owner>,
}

impl LogicalFlow {
    /// Returns the cookie of the lowered flows. Two logical flows may have the same cookie. That
    /// can confuse readers of a dump, but has no other effect.
    #[must_use]
    pub fn cookie(&self) -> Cookie {
        self.private().cookie()
    }

    /// Returns the public form of a flow. `None` if its stage has none.
    pub(crate) fn of(flow: &private::LogicalFlow) -> Option<LogicalFlow> {
        Some(LogicalFlow {
            datapath: flow.datapath,
            stage: Stage::of(flow.stage)?,
            priority: flow.priority,
            matches: flow.matches.clone(),
            actions: flow.actions.clone(),
            scope: flow.scope.clone(),
            owner: flow.owner,
        })
    }

    pub(super) fn private(&self) -> private::LogicalFlow {
        private::LogicalFlow {
            datapath: self.datapath,
            stage: self.stage.private(),
            priority: self.priority,
            matches: self.matches.clone(),
            actions: self.actions.clone(),
            scope: self.scope.clone(),
            owner: self.owner,
        }
    }
}

/// Prints the flow as `ovn-sbctl lflow-list` does, without the datapath.
impl fmt::Display for LogicalFlow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.private().fmt(f)
    }
}

/// The public forms of a compiler's flows. The API lends them for the lifetime of the compiler.
#[derive(Debug, Default)]
pub(crate) struct FrozenFlows(OnceLock<Vec<LogicalFlow>>);

impl FrozenFlows {
    /// Returns the public forms of `all`: either all flows of the last compilation, or none.
    pub(crate) fn get_or_convert(&self, all: &[&private::LogicalFlow]) -> &[LogicalFlow] {
        if all.is_empty() {
            return &[];
        }
        let convert = || all.iter().filter_map(|it| LogicalFlow::of(it)).collect();
        self.0.get_or_init(convert)
    }
}

/// Returns the matching flows of a stage in a network that knows only the public stages.
pub(crate) fn look_up<'a>(
    stage: PrivateStage,
    matching: impl FnOnce(Stage) -> Vec<Cow<'a, LogicalFlow>>,
) -> Vec<Cow<'a, private::LogicalFlow>> {
    let Some(public) = Stage::of(stage) else {
        return vec![Cow::Owned(private::LogicalFlow {
            datapath: Datapath::Every(stage.kind()),
            stage,
            priority: priority::DEFAULT,
            matches: Expr::True,
            actions: vec![Action::next()],
            scope: Scope::Everywhere,
            owner: None,
        })];
    };
    Vec::from_iter(matching(public).iter().map(|it| Cow::Owned(it.private())))
}
