//! Decides which requests may read the pages.
//!
//! | against | check |
//! | --- | --- |
//! | other users of the machine | the key in the printed address, which is exchanged for a cookie |
//! | their servers on other ports, to which browsers send the cookie too | the cookie counts only from a user that has shown the key |
//! | a web site that points its own name to 127.0.0.1 | `Host` |
//! | a web site that fetches or embeds a page | `Sec-Fetch-Site`; only links may come from elsewhere |
//!
//! Must not: put the key into the cookie.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;

use hyper::http::request::Parts;
use subtle::ConstantTimeEq as _;
use tokio::net::TcpStream;
use uuid::Uuid;

pub(super) struct Access {
    port: u16,
    /// `key=SECRET`
    key: String,
    /// `NAME=SECRET`
    cookie: String,
    /// The users that have shown the key.
    users: RefCell<BTreeSet<Option<u32>>>,
}

pub(super) enum Admission {
    Admitted,
    /// The request has the key, and gets this `Set-Cookie`.
    Cookie(String),
    Refused,
}

impl Access {
    pub(super) fn new(port: u16) -> Access {
        Access {
            port,
            key: format!("key={}", Uuid::new_v4().simple()),
            cookie: format!("weft-{port}={}", Uuid::new_v4().simple()),
            users: RefCell::default(),
        }
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/?{}", self.port, self.key)
    }

    pub(super) fn admit(&self, request: &Parts, user: Option<u32>) -> Admission {
        let header = |name| {
            request
                .headers
                .get(name)
                .and_then(|it| it.to_str().ok())
                .unwrap_or_default()
        };
        let equals =
            |given: &str, secret: &str| bool::from(given.as_bytes().ct_eq(secret.as_bytes()));
        // With any port, because `ssh -L` may forward another one.
        let is_local = matches!(
            header("host").split(':').next(),
            Some("127.0.0.1" | "localhost")
        );
        let is_own = matches!(header("sec-fetch-site"), "" | "none" | "same-origin");
        if !is_local || !is_own && header("sec-fetch-dest") != "document" {
            return Admission::Refused;
        }
        if request
            .uri
            .query()
            .is_some_and(|given| equals(given, &self.key))
        {
            self.users.borrow_mut().insert(user);
            return Admission::Cookie(format!("{}; Path=/; HttpOnly; SameSite=Lax", self.cookie));
        }
        let has_cookie = header("cookie")
            .split(';')
            .any(|it| equals(it.trim(), &self.cookie));
        match has_cookie && self.users.borrow().contains(&user) {
            true => Admission::Admitted,
            false => Admission::Refused,
        }
    }
}

/// The user that owns the other end of a loopback connection (proc_net(5)). `None` if the kernel
/// does not list it as established.
pub(super) fn user_of(stream: &TcpStream) -> Option<u32> {
    let listed = |address| match address {
        Ok(SocketAddr::V4(it)) => Some(format!(
            "{:08X}:{:04X}",
            u32::from_ne_bytes(it.ip().octets()),
            it.port()
        )),
        _ => None,
    };
    let ends = format!(
        " {} {} 01 ",
        listed(stream.peer_addr())?,
        listed(stream.local_addr())?
    );
    let sockets = std::fs::read_to_string("/proc/net/tcp").ok()?;
    sockets
        .split_once(&ends)?
        .1
        .split_whitespace()
        .nth(3)?
        .parse()
        .ok()
}
