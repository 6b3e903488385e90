//! Deprecated names of methods of `Links`, which keep the public API compatible. Each calls the
//! method that has replaced it.

use std::net::IpAddr;

use crate::error::Error;
use crate::link::{Links, Mac, Marked, RouteEntry};

impl Links {
    /// Renamed.
    ///
    /// # Errors
    /// As [`Links::route_marked`].
    #[deprecated(note = "renamed to route_marked")]
    pub async fn lead(
        &self,
        marked: Marked,
        name: &str,
        gateway: (IpAddr, Mac),
    ) -> Result<(), Error> {
        self.route_marked(marked, name, gateway).await
    }

    /// Renamed.
    ///
    /// # Errors
    /// As [`Links::remove_marked_rules`].
    #[deprecated(note = "renamed to remove_marked_rules")]
    pub async fn lead_no_longer(&self, marked: Marked) -> Result<(), Error> {
        self.remove_marked_rules(marked).await
    }

    /// Renamed.
    ///
    /// # Errors
    /// As [`Links::route_entries`].
    #[deprecated(note = "renamed to route_entries")]
    pub async fn ways(&self) -> Result<Vec<RouteEntry>, Error> {
        self.route_entries().await
    }
}
