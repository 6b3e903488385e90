//! The `tc` filters that see the frames of an interface before its queue, or as it receives them.

use nix::libc::{EINVAL, ENOENT};
use rtnetlink::TcMessageBuilder;
use rtnetlink::packet_route::{
    link::{InfoKind, LinkAttribute, LinkInfo, LinkMessage},
    tc::{
        TcActionAttribute, TcActionMirrorOption, TcActionOption, TcAttribute, TcFilterU32Option,
        TcHandle, TcMessage, TcOption,
    },
};

use super::{Link, Links, dump, has_code};
use crate::{
    Error,
    error::{io_error, link_error, link_failed},
};

/// A filter.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Filter {
    /// An eBPF program in a filter with this handle.
    Program(u32),
    /// Sends frames to the interface with this index.
    Redirection(u32),
    Other,
}

impl Links {
    /// Returns the filters of both directions.
    pub(crate) async fn filters(&self, link: &Link) -> Result<Vec<Filter>, Error> {
        let failed = |error| link_failed("list of filters", &link.name, error);
        let filters = self.handle.traffic_filter().dump().dev(link.index);
        let filters = filters.map_err(io_error).map_err(failed)?;
        let mut all = Vec::new();
        for request in [filters.clone().parent_ingress(), filters.parent_egress()] {
            all.extend(
                dump::whole(|| request.clone().execute())
                    .await
                    .map_err(failed)?,
            );
        }
        let mut all = Vec::from_iter(all.iter().filter_map(Filter::of));
        // The queue `ingress` lists its filters for either direction.
        all.dedup_by(|one, other| one == other && matches!(one, Filter::Redirection(_)));
        Ok(all)
    }

    /// Removes the queue `ingress` or `clsact` with all its filters, if there is one.
    pub(crate) async fn remove_filters(&self, link: &Link) -> Result<(), Error> {
        let failed = |error| link_error("removal of filters", &link.name, error);
        let queue = TcMessageBuilder::with_dev(link.index).map_err(failed)?;
        let queue = queue.parent(TcHandle::INGRESS.into()).build();
        // After an earlier removal, the kernel finds a queue that cannot be removed.
        let is_absent = |error: &_| has_code(error, ENOENT) || has_code(error, EINVAL);
        match self.handle.qdisc().del(queue).execute().await {
            Err(error) if !is_absent(&error) => Err(failed(error)),
            _ => Ok(()),
        }
    }

    pub(crate) async fn add_ingress_queue(&self, link: &Link) -> Result<(), Error> {
        let failed = |error| link_error("the queue ingress", &link.name, error);
        let queue = TcMessageBuilder::with_dev(link.index).map_err(failed)?;
        let request = self.handle.qdisc().add(queue.ingress_qdisc().build());
        request.execute().await.map_err(failed)
    }

    /// Adds a filter that sends all received frames to the interface with the index `to`.
    pub(crate) async fn add_redirection(
        &self,
        link: &Link,
        priority: u16,
        to: u32,
    ) -> Result<(), Error> {
        let failed = |error| link_error("redirection", &link.name, error);
        let filter = TcMessageBuilder::with_dev(link.index)
            .map_err(failed)?
            .parent_ingress()
            .priority(priority)
            .protocol(ALL_PROTOCOLS)
            .redirect(to);
        let request = self.handle.traffic_filter().add(filter.build());
        request.execute().await.map_err(failed)
    }

    /// Returns whether the interface with this index only queues frames for another.
    pub(crate) async fn is_ifb(&self, index: u32) -> Result<bool, Error> {
        let all = self.messages().await?;
        Ok((all.iter()).any(|it| it.header.index == index && is_of_kind(it, &InfoKind::Ifb)))
    }

    /// Returns the interface of this name, if it is a veth.
    pub(crate) async fn find_veth(&self, name: &str) -> Result<Option<Link>, Error> {
        let veth = self.message(name).await?;
        Ok(veth
            .filter(|it| is_of_kind(it, &InfoKind::Veth))
            .as_ref()
            .map(Link::from_message))
    }
}

impl Filter {
    /// Returns `None` for the entries that only hold filters.
    fn of(message: &TcMessage) -> Option<Filter> {
        let options = message.attributes.iter().find_map(|it| match it {
            TcAttribute::Options(options) => Some(options),
            _ => None,
        })?;
        let is_u32 = message
            .attributes
            .contains(&TcAttribute::Kind("u32".into()));
        let is_table = |it: &TcOption| matches!(it, TcOption::U32(TcFilterU32Option::Divisor(_)));
        if is_u32 && options.iter().any(is_table) {
            return None;
        }
        let known = options.iter().find_map(|option| match option {
            TcOption::U32(TcFilterU32Option::Action(actions)) => {
                let attributes = actions.iter().flat_map(|it| &it.attributes);
                let mut options = attributes.flat_map(|it| match it {
                    TcActionAttribute::Options(options) => &options[..],
                    _ => &[],
                });
                options.find_map(|it| match it {
                    TcActionOption::Mirror(TcActionMirrorOption::Params(it)) => {
                        Some(Filter::Redirection(it.ifindex))
                    }
                    _ => None,
                })
            }
            TcOption::Bpf(_) => Some(Filter::Program(message.header.handle.into())),
            _ => None,
        });
        Some(known.unwrap_or(Filter::Other))
    }
}

fn is_of_kind(message: &LinkMessage, kind: &InfoKind) -> bool {
    let is_kind = |it: &LinkInfo| matches!(it, LinkInfo::Kind(own) if own == kind);
    let mut attributes = message.attributes.iter();
    attributes.any(|it| matches!(it, LinkAttribute::LinkInfo(all) if all.iter().any(is_kind)))
}

/// `ETH_P_ALL`.
const ALL_PROTOCOLS: u16 = 3;
