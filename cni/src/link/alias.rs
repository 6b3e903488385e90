//! Aliases: free text on an interface, which exists for as long as the interface.

use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};

use super::{Link, Links};
use crate::Error;

impl Links {
    /// Returns the interfaces that have an alias, each with its name and its alias.
    pub(crate) async fn aliases(&self) -> Result<Vec<(String, String)>, Error> {
        let messages = self.messages().await?;
        let alias = |message: &LinkMessage| {
            let mut attributes = message.attributes.iter();
            attributes.find_map(|attribute| match attribute {
                LinkAttribute::IfAlias(alias) => Some(alias.clone()),
                _ => None,
            })
        };
        let with_alias =
            |message: &LinkMessage| Some((Link::from_message(message).name, alias(message)?));
        Ok(messages.iter().filter_map(with_alias).collect())
    }

    /// Sets the alias of an interface, at most [`ALIAS_MAX`] bytes. An empty text removes it.
    pub(crate) async fn set_alias(&self, name: &str, alias: &str) -> Result<(), Error> {
        self.set(name, "alias", |message| message.alias(alias))
            .await
    }
}

/// Maximum length of an alias, in bytes: the kernel's `IFALIASZ` without the two zeros that it
/// counts.
pub(crate) const ALIAS_MAX: usize = 254;
