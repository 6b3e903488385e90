//! Interfaces, addresses and routes of one network namespace, over rtnetlink.
//!
//! A [`Links`] stays in the namespace of the thread that opened it. Changes can be repeated, except
//! the creation of an interface: they skip what is already done, and removals ignore what no longer
//! exists.

mod alias;
mod detour;
mod diverted;
mod dump;
mod filter;
mod marked;
mod route;
mod unreachable;

use std::{
    fmt, fs, io,
    net::IpAddr,
    os::fd::{AsFd, AsRawFd},
};

use futures::TryStreamExt;
use ipnet::IpNet;
use rtnetlink::{
    Handle, LinkBridge, LinkMessageBuilder, LinkUnspec, LinkVeth, RouteMessageBuilder,
    new_connection,
    packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload},
    packet_route::{
        RouteNetlinkMessage,
        address::{AddressAttribute, AddressFlags, AddressMessage},
        link::{InfoData, InfoVeth, LinkAttribute, LinkFlags, LinkMessage},
        route::{RouteFlags, RouteMessage},
    },
};
use tokio::task::AbortHandle;

use crate::{
    Error,
    error::{link_error, link_failed},
    netns::Netns,
};

pub(crate) use alias::ALIAS_MAX;
pub(crate) use detour::Detour;
pub(crate) use filter::Filter;
pub use marked::Marked;
#[expect(deprecated, reason = "still public")]
pub use route::Way;
pub use route::{Route, RouteEntry};

/// An Ethernet address. It is printed and parsed as a [`weft_expr::Mac`], but its error for
/// invalid text is a part of this crate's API.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mac(pub [u8; 6]);

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&weft_expr::Mac(self.0), f)
    }
}

impl fmt::Debug for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::str::FromStr for Mac {
    type Err = NotAMac;

    fn from_str(text: &str) -> Result<Mac, NotAMac> {
        let weft_expr::Mac(bytes) = text.parse().map_err(|_| NotAMac)?;
        // OVN also accepts bytes with one digit.
        (text.len() == "00:00:00:00:00:00".len())
            .then_some(Mac(bytes))
            .ok_or(NotAMac)
    }
}

/// The text is not six pairs of hexadecimal digits, separated by colons.
#[derive(Debug, thiserror::Error)]
#[error("not an Ethernet address; write six pairs of hexadecimal digits, as in 0a:58:0a:80:00:09")]
pub struct NotAMac;

/// A network interface.
#[derive(Clone, Debug)]
pub struct Link {
    /// Its number in its namespace.
    pub index: u32,
    /// Its name.
    pub name: String,
    /// Its Ethernet address, if it has one.
    pub mac: Option<Mac>,
    /// Its MTU, in bytes.
    pub mtu: u32,
    /// True if the interface is administratively up.
    pub is_up: bool,
    /// Index of the other end, if this is a veth.
    pub peer: Option<u32>,
}

/// A connection to rtnetlink. Its task ends with it.
#[derive(Debug)]
pub struct Links {
    handle: Handle,
    task: AbortHandle,
}

impl Drop for Links {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Calls [`Links::open`] and converts the error.
pub(crate) fn open_links() -> Result<Links, Error> {
    Links::open().map_err(|source| link_failed("rtnetlink", "*", source))
}

impl Links {
    /// Opens a connection in the calling thread's network namespace. Needs a tokio runtime.
    ///
    /// # Errors
    /// The kernel refuses the socket.
    pub fn open() -> io::Result<Links> {
        let (connection, handle, _) = new_connection()?;
        Ok(Links {
            handle,
            task: tokio::spawn(connection).abort_handle(),
        })
    }

    /// Returns all interfaces.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn list(&self) -> Result<Vec<Link>, Error> {
        let messages = self.messages().await?;
        Ok(messages.iter().map(Link::from_message).collect())
    }

    /// Returns the kernel's description of all interfaces.
    async fn messages(&self) -> Result<Vec<LinkMessage>, Error> {
        let messages = dump::whole(|| self.handle.link().dump().execute()).await;
        messages.map_err(|error| link_failed("listing", "*", error))
    }

    /// Returns the interface of this name, if it exists.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn find(&self, name: &str) -> Result<Option<Link>, Error> {
        Ok(self.message(name).await?.as_ref().map(Link::from_message))
    }

    async fn message(&self, name: &str) -> Result<Option<LinkMessage>, Error> {
        // By name rather than from a list: a node has hundreds of interfaces, and every change
        // starts with a lookup.
        match self.look_up(name).await {
            Err(error) if is_no_device(&error) => Ok(None),
            found => found.map_err(|error| link_error("lookup", name, error)),
        }
    }

    /// Also finds an interface by an alternative name, which the library's `match_name` does not.
    async fn look_up(&self, name: &str) -> Result<Option<LinkMessage>, rtnetlink::Error> {
        let question = LinkUnspec::new_with_name(name).build();
        let mut request = NetlinkMessage::from(RouteNetlinkMessage::GetLink(question));
        request.header.flags = NLM_F_REQUEST;
        let reply = self.handle.request(request)?.try_next().await?;
        match reply.map(|it| it.payload) {
            Some(NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewLink(it))) => Ok(Some(it)),
            Some(NetlinkPayload::Error(error)) => Err(rtnetlink::Error::NetlinkError(error)),
            _ => Err(rtnetlink::Error::RequestFailed),
        }
    }

    /// Like [`Links::find`], for an interface that must exist.
    pub(crate) async fn get(&self, name: &str) -> Result<Link, Error> {
        let missing = || link_failed("lookup", name, io::ErrorKind::NotFound.into());
        self.find(name).await?.ok_or_else(missing)
    }

    async fn index(&self, name: &str) -> Result<u32, Error> {
        Ok(self.get(name).await?.index)
    }

    /// Creates a veth pair: `name` here, `peer` in another namespace, both with this MTU.
    ///
    /// # Errors
    /// The kernel's error, for example because a name is taken.
    pub async fn add_veth(
        &self,
        name: &str,
        (peer, peer_netns): (&str, &Netns),
        mtu: u32,
    ) -> Result<(), Error> {
        let peer_message = LinkUnspec::new_with_name(peer)
            .setns_by_fd(peer_netns.as_fd().as_raw_fd())
            .mtu(mtu)
            .build();
        let message = LinkVeth::new(name, peer)
            .mtu(mtu)
            .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(peer_message)]))
            .build();
        self.create("creation of the veth pair", name, message)
            .await
    }

    /// Creates a Linux bridge without multicast snooping, and brings it up.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn add_bridge(&self, name: &str, mtu: u32) -> Result<(), Error> {
        let message = LinkBridge::new(name)
            .mcast_snooping(false)
            .mtu(mtu)
            .up()
            .build();
        self.create("creation of the bridge", name, message).await
    }

    async fn create(&self, action: &str, name: &str, message: LinkMessage) -> Result<(), Error> {
        let created = self.handle.link().add(message).execute().await;
        created.map_err(|error| link_error(action, name, error))
    }

    /// Adds an interface to a bridge.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn add_to_bridge(&self, name: &str, bridge: &str) -> Result<(), Error> {
        let bridge = self.index(bridge).await?;
        self.set(name, "bridge membership", |message| {
            message.controller(bridge)
        })
        .await
    }

    /// Removes an interface, if it exists.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        let Some(link) = self.find(name).await? else {
            return Ok(());
        };
        match self.handle.link().del_ifindex(link.index).execute().await {
            Err(error) if !is_no_device(&error) => Err(link_error("removal", name, error)),
            _ => Ok(()),
        }
    }

    /// Brings an interface up.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn up(&self, name: &str) -> Result<(), Error> {
        self.set(name, "activation", LinkMessageBuilder::up).await
    }

    /// Takes an interface down.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn down(&self, name: &str) -> Result<(), Error> {
        self.set(name, "deactivation", LinkMessageBuilder::down)
            .await
    }

    /// Sets the MTU, in bytes.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn set_mtu(&self, name: &str, mtu: u32) -> Result<(), Error> {
        self.set(name, &format!("MTU {mtu}"), |message| message.mtu(mtu))
            .await
    }

    /// Sets the Ethernet address.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn set_mac(&self, name: &str, mac: Mac) -> Result<(), Error> {
        let link = self.get(name).await?;
        // Even for the same address, the kernel forgets all neighbours, also the permanent ones.
        if link.mac == Some(mac) {
            return Ok(());
        }
        let message = LinkUnspec::new_with_ifindex(link.index).address(mac.0.to_vec());
        let action = format!("Ethernet address {mac}");
        self.change(&action, name, message.build()).await
    }

    /// Lets an interface receive all multicast, or only that of its groups. Returns whether that
    /// has changed it. Ignores a missing interface.
    pub(crate) async fn set_all_multicast(&self, name: &str, is_on: bool) -> Result<bool, Error> {
        let flag = LinkFlags::AllMulti;
        let is_changed = |message: &LinkMessage| {
            Link::from_message(message).name == name && message.header.flags.contains(flag) != is_on
        };
        let Some(found) = self.messages().await?.into_iter().find(is_changed) else {
            return Ok(false);
        };
        let message = LinkUnspec::new_with_ifindex(found.header.index).allmulticast(is_on);
        self.change("allmulticast", name, message.build()).await?;
        Ok(true)
    }

    async fn set(
        &self,
        name: &str,
        action: &str,
        change: impl FnOnce(LinkMessageBuilder<LinkUnspec>) -> LinkMessageBuilder<LinkUnspec>,
    ) -> Result<(), Error> {
        let index = self.index(name).await?;
        let message = change(LinkUnspec::new_with_ifindex(index)).build();
        self.change(action, name, message).await
    }

    async fn change(&self, action: &str, name: &str, message: LinkMessage) -> Result<(), Error> {
        let changed = self.handle.link().set(message).execute().await;
        changed.map_err(|error| link_error(action, name, error))
    }

    /// Returns the addresses of all interfaces, including link-local ones, each with the
    /// interface's index.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn addresses(&self) -> Result<Vec<(u32, IpNet)>, Error> {
        let messages = dump::whole(|| self.handle.address().dump().execute()).await;
        let messages = messages.map_err(|error| link_failed("list of addresses", "*", error))?;
        Ok(messages.iter().filter_map(own_address).collect())
    }

    /// Sets the addresses of an interface. Removes all others, except loopback and link-local IPv6
    /// addresses.
    ///
    /// These IPv6 addresses skip duplicate address detection: they are assigned, hence unique, and
    /// the pod could not send for a second while one is tentative. Duplicate detection still
    /// applies to the link-local address and to addresses that the pod adds itself.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn set_addresses(&self, name: &str, wanted: &[IpNet]) -> Result<(), Error> {
        let index = self.index(name).await?;
        for (_, stale) in self.addresses().await?.into_iter().filter(|(at, network)| {
            *at == index && !wanted.contains(network) && !is_of_kernel(network.addr())
        }) {
            self.delete_address(index, name, stale).await?;
        }
        for network in wanted {
            let addresses = self.handle.address();
            let mut request = addresses.replace_ip(index, network.addr(), network.prefix_len());
            if network.addr().is_ipv6() {
                request
                    .message_mut()
                    .attributes
                    .push(AddressAttribute::Flags(AddressFlags::NoDad));
            }
            request
                .execute()
                .await
                .map_err(|error| link_error(format!("address {network}"), name, error))?;
        }
        Ok(())
    }

    async fn delete_address(&self, index: u32, name: &str, network: IpNet) -> Result<(), Error> {
        self.handle
            .address()
            .del_ip(index, network.addr(), network.prefix_len())
            .execute()
            .await
            .map_err(|error| link_error(format!("removal of address {network}"), name, error))
    }

    /// Sets the default route of the gateway's address family, through an interface that is up.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn set_default_route(
        &self,
        name: &str,
        gateway: IpAddr,
        reach: Reach,
    ) -> Result<(), Error> {
        let index = self.index(name).await?;
        let action = format!("default route through {gateway}");
        let route = default_route(index, gateway, reach);
        self.replace_route(&action, name, route).await
    }
}

/// Returns the index of an interface, and its own address: IFA_LOCAL in IPv4, and IFA_ADDRESS in
/// IPv6.
fn own_address(message: &AddressMessage) -> Option<(u32, IpNet)> {
    let (mut local, mut address) = (None, None);
    for attribute in &message.attributes {
        match attribute {
            AddressAttribute::Local(it) => local = Some(*it),
            AddressAttribute::Address(it) => address = Some(*it),
            _ => {}
        }
    }
    let network = IpNet::new(local.or(address)?, message.header.prefix_len).ok()?;
    Some((message.header.index, network))
}

/// Returns a default route in the main table.
fn default_route(interface: u32, gateway: IpAddr, reach: Reach) -> RouteMessage {
    let mut message = match gateway {
        IpAddr::V4(gateway) => RouteMessageBuilder::<std::net::Ipv4Addr>::new_static()
            .gateway(gateway)
            .output_interface(interface)
            .build(),
        IpAddr::V6(gateway) => RouteMessageBuilder::<std::net::Ipv6Addr>::new_static()
            .gateway(gateway)
            .output_interface(interface)
            .build(),
    };
    if reach == Reach::OnLink {
        message.header.flags.insert(RouteFlags::OnLink);
    }
    message
}

/// How a gateway is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// A prefix of the interface contains it.
    Connected,
    /// No prefix contains it. The route declares it a neighbour (`onlink`).
    OnLink,
}

impl Link {
    fn from_message(message: &LinkMessage) -> Link {
        let mut link = Link {
            index: message.header.index,
            name: String::new(),
            mac: None,
            mtu: 0,
            is_up: message.header.flags.contains(LinkFlags::Up),
            peer: None,
        };
        for attribute in &message.attributes {
            match attribute {
                LinkAttribute::IfName(name) => link.name.clone_from(name),
                LinkAttribute::Mtu(mtu) => link.mtu = *mtu,
                LinkAttribute::Address(bytes) => {
                    link.mac = <[u8; 6]>::try_from(bytes.as_slice()).ok().map(Mac)
                }
                LinkAttribute::Link(index) => link.peer = Some(*index),
                _ => {}
            }
        }
        link
    }
}

/// Sets an IPv6 setting of an interface in the calling thread's network namespace. Does nothing on
/// a kernel without IPv6.
///
/// # Errors
/// The setting exists and refuses the value.
pub fn set_ipv6_setting(interface: &str, setting: &str, value: &str) -> Result<(), Error> {
    let path = format!("/proc/sys/net/ipv6/conf/{interface}/{setting}");
    match fs::write(&path, value) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(link_failed(format!("{path} = {value}"), interface, error))
        }
        _ => Ok(()),
    }
}

/// Returns whether the kernel reports that an interface does not exist.
fn is_no_device(error: &rtnetlink::Error) -> bool {
    has_code(error, nix::libc::ENODEV)
}

/// Returns whether the kernel has answered with this `errno`.
fn has_code(error: &rtnetlink::Error, code: i32) -> bool {
    matches!(error, rtnetlink::Error::NetlinkError(it) if it.to_io().raw_os_error() == Some(code))
}

/// Returns whether the kernel assigns such an address itself.
fn is_of_kernel(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_loopback(),
        IpAddr::V6(address) => address.is_unicast_link_local() || address.is_loopback(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_ethernet_address_parses_to_itself() {
        let mac = Mac([0x0a, 0x58, 0x0a, 0x80, 0, 9]);
        assert_eq!(mac.to_string().parse::<Mac>().unwrap(), mac);
    }

    #[test]
    fn an_invalid_ethernet_address_is_refused() {
        for text in [
            "",
            "0a:58:0a:80:00",
            "0a:58:0a:80:00:09:01",
            "0a:58:0a:80:00:zz",
            "a:58:0a:80:00:09",
            "+a:58:0a:80:00:09x",
        ] {
            assert!(text.parse::<Mac>().is_err(), "{text:?} passed");
        }
    }
}
