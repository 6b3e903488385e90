//! The `tc` filters that lead a pod's frames through the switch (`programs.rs`).
//!
//! | interface | priority | filter |
//! | --- | --- | --- |
//! | the veth, both ways | 1 | drops all frames, while connections are handed over or a new pod waits |
//! | the veth, both ways; the free end | 2 | chooses the next interface |
//! | the veth, incoming | 3 | the redirection of the plugin `bandwidth`, if the pod has a limit |
//!
//! That plugin uses the queue `ingress`, which has no outgoing side. So `clsact` replaces it.
//!
//! Must not: remove a filter of another program.

use std::{error, io};

use aya::Ebpf;
use aya::programs::tc::TcAttachType::{Egress, Ingress};
use aya::programs::tc::{self, NlOptions, SchedClassifierLink};
use aya::programs::tc::{TcAttach, TcAttachType, TcHandle};
use aya::programs::{Link as _, SchedClassifier};

use super::programs;
use crate::Error;
use crate::error::link_failed;
use crate::link::{Filter, Link, Links};

/// The programs of one pod, in the kernel.
pub(super) struct Filters {
    programs: Ebpf,
    veth: Link,
    free: Link,
}

impl Filters {
    pub(super) fn load(veth: &Link, free: &Link) -> Result<Filters, Error> {
        check_kernel()?;
        let load = || -> Outcome<_> {
            let mut programs = Ebpf::load(&programs::object_file(veth.index, free.index)?)?;
            for (_, program) in programs.programs_mut() {
                <&mut SchedClassifier>::try_from(program)?.load()?;
            }
            Ok(programs)
        };
        Ok(Filters {
            programs: load().map_err(failed("loading the eBPF filters", veth))?,
            veth: veth.clone(),
            free: free.clone(),
        })
    }

    /// Drops the pod's frames until [`Filters::resume`].
    pub(super) async fn hold(&mut self, links: &Links) -> Result<(), Error> {
        let veth = self.veth.clone();
        let found = Found::on(links, &veth).await?;
        if found.is_foreign {
            return Err(Error::OtherFilter {
                interface: veth.name,
            });
        }
        if found.own.is_empty() {
            reset(links, &veth).await?;
            if let Some(limiter) = found.limiter {
                links.add_redirection(&veth, LIMIT, limiter).await?;
            }
        }
        // In this order, so that no frame passes unchecked while earlier filters are replaced.
        let mut missing = HOLDS.iter().filter(|it| !found.own.contains(it));
        missing.try_for_each(|it| self.add(it))?;
        let mut earlier = DETOUR.iter().filter(|it| found.own.contains(it));
        earlier.try_for_each(|it| it.detach(&veth))
    }

    fn add_hold(&mut self) -> Result<(), Error> {
        HOLDS.iter().try_for_each(|it| self.add(it))
    }

    pub(super) fn attach(&mut self) -> Result<(), Error> {
        // An interrupted attempt may have added both.
        let _ = tc::qdisc_add_clsact(self.free.index);
        let _ = FROM_SWITCH.detach(&self.free);
        self.add(&FROM_SWITCH)?;
        DETOUR.iter().try_for_each(|it| self.add(it))
    }

    pub(super) fn resume(self) -> Result<(), Error> {
        HOLDS.iter().try_for_each(|it| it.detach(&self.veth))
    }

    fn add(&mut self, own: &Own) -> Result<(), Error> {
        let link = if *own == FROM_SWITCH {
            &self.free
        } else {
            &self.veth
        };
        let mut add = || -> Outcome<()> {
            let program = self
                .programs
                .program_mut(own.program)
                .ok_or("no such program")?;
            let program = <&mut SchedClassifier>::try_from(program)?;
            let options = NlOptions {
                priority: own.priority,
                handle: own.handle(),
                ..NlOptions::default()
            };
            let parent = own.way.into();
            let id = program.attach(link.index, TcAttach::Netlink { parent, options })?;
            // Dropping the link would remove the filter.
            std::mem::forget(program.take_link(id)?);
            Ok(())
        };
        add().map_err(failed("a filter (module cls_bpf)", link))
    }
}

/// A filter of weft's. Its handle identifies it, because programs have no names on some kernels.
#[derive(PartialEq)]
struct Own {
    program: &'static str,
    way: TcAttachType,
    priority: u16,
}

impl Own {
    const fn new(program: &'static str, way: TcAttachType, priority: u16) -> Own {
        Own {
            program,
            way,
            priority,
        }
    }

    fn handle(&self) -> TcHandle {
        let way = u16::from(self.way == Egress);
        TcHandle::new(u16::from_be_bytes(*b"we"), self.priority << 4 | way)
    }

    fn detach(&self, link: &Link) -> Result<(), Error> {
        let detach = || -> Outcome<()> {
            let (way, priority, handle) = (self.way.into(), self.priority, self.handle());
            Ok(SchedClassifierLink::attached(link.index, way, priority, handle, None)?.detach()?)
        };
        detach().map_err(failed("removal of a filter", link))
    }
}

/// Returns whether a veth has weft's filters, and holds no frames.
pub(super) async fn are_complete(links: &Links, veth: &Link) -> Result<bool, Error> {
    Ok(Found::on(links, veth).await?.is_complete())
}

/// Restores the filters that a veth had before. Calls `meanwhile` while frames are held, if any
/// have passed the switch.
pub(super) async fn remove(
    links: &Links,
    veth: &Link,
    meanwhile: impl FnOnce(),
) -> Result<(), Error> {
    let found = Found::on(links, veth).await?;
    if found.own.is_empty() {
        return Ok(());
    }
    // Without the hold, a connection may be lost. That is no reason to keep the pod.
    let hold = || Filters::load(veth, veth)?.add_hold();
    if found.is_complete()
        && let Err(error) = hold()
    {
        tracing::debug!(error = %error.with_causes(), "frames not held");
    }
    meanwhile();
    if found.is_foreign {
        let own = Found::on(links, veth).await?.own;
        let mut all = DETOUR.iter().chain(&HOLDS).filter(|it| own.contains(it));
        return all.try_for_each(|it| it.detach(veth));
    }
    links.remove_filters(veth).await?;
    if let Some(limiter) = found.limiter {
        links.add_ingress_queue(veth).await?;
        links.add_redirection(veth, 1, limiter).await?;
    }
    Ok(())
}

async fn reset(links: &Links, veth: &Link) -> Result<(), Error> {
    links.remove_filters(veth).await?;
    let added = tc::qdisc_add_clsact(veth.index).map_err(Into::into);
    added.map_err(failed("the queue clsact (module sch_ingress)", veth))
}

/// The filters of a veth.
#[derive(Default)]
struct Found {
    own: Vec<&'static Own>,
    /// Index of the interface by which the plugin `bandwidth` limits what the pod sends.
    limiter: Option<u32>,
    is_foreign: bool,
}

impl Found {
    async fn on(links: &Links, veth: &Link) -> Result<Found, Error> {
        let mut found = Found::default();
        for filter in links.filters(veth).await? {
            match filter {
                Filter::Program(handle) => {
                    let mut all = DETOUR.iter().chain(&HOLDS);
                    match all.find(|it| u32::from(it.handle()) == handle) {
                        Some(own) => found.own.push(own),
                        None => found.is_foreign = true,
                    }
                }
                Filter::Redirection(to) if found.limiter.is_none() && links.is_ifb(to).await? => {
                    found.limiter = Some(to);
                }
                _ => found.is_foreign = true,
            }
        }
        Ok(found)
    }

    fn is_complete(&self) -> bool {
        self.own.iter().copied().eq(&DETOUR)
    }
}

/// Older kernels clear the mark of a redirected frame, which would then circle for ever.
pub(crate) fn check_kernel() -> Result<(), Error> {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    match weft_schema::internal::cover::is_kernel_too_old(&release) {
        true => Err(Error::OldKernel {
            release: release.trim().to_owned(),
        }),
        false => Ok(()),
    }
}

type Outcome<T> = Result<T, Box<dyn error::Error + Send + Sync>>;

fn failed(action: &str, link: &Link) -> impl FnOnce(Box<dyn error::Error + Send + Sync>) -> Error {
    move |error| link_failed(action, &link.name, io::Error::other(error))
}

static HOLDS: [Own; 2] = [
    Own::new(programs::HOLD, Ingress, 1),
    Own::new(programs::HOLD, Egress, 1),
];
/// In the order in which the kernel lists them.
static DETOUR: [Own; 2] = [
    Own::new(programs::FROM_POD, Ingress, 2),
    Own::new(programs::TO_POD, Egress, 2),
];
const FROM_SWITCH: Own = Own::new(programs::FROM_SWITCH, Ingress, 2);
const LIMIT: u16 = 3;
