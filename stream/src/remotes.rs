//! The address of a database: that of one server, or those of a cluster's members.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use crate::remote::{Remote, RemoteError};

/// One [`Remote`] or more, separated by commas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remotes(Vec<Remote>);

impl Remotes {
    /// Returns the addresses in the order in which they were written.
    #[must_use]
    pub fn members(&self) -> &[Remote] {
        &self.0
    }

    /// Returns whether there are several addresses.
    #[must_use]
    pub fn is_cluster(&self) -> bool {
        self.0.len() > 1
    }

    /// Returns the path of the only address, if that is a unix socket.
    #[must_use]
    pub fn socket(&self) -> Option<&Path> {
        match &self.0[..] {
            [Remote::Unix(path)] => Some(path),
            _ => None,
        }
    }
}

impl From<Remote> for Remotes {
    fn from(remote: Remote) -> Remotes {
        Remotes(vec![remote])
    }
}

impl FromStr for Remotes {
    type Err = RemoteError;

    /// A comma in the path of a socket separates nothing, unless an address follows it.
    fn from_str(text: &str) -> Result<Remotes, RemoteError> {
        let mut words = Vec::<String>::new();
        for part in text.split(',') {
            let word = part.trim_start();
            let is_address = SCHEMES.iter().any(|it| word.starts_with(it));
            match words.last_mut() {
                Some(path) if path.starts_with("unix:") && !is_address => path.extend([",", part]),
                _ => words.push(word.to_owned()),
            }
        }
        let members = words.iter().map(|it| it.parse());
        members.collect::<Result<_, _>>().map(Remotes)
    }
}

impl fmt::Display for Remotes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = Vec::from_iter(self.0.iter().map(ToString::to_string));
        f.write_str(&members.join(","))
    }
}

const SCHEMES: [&str; 3] = ["unix:", "tcp:", "ssl:"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_separate_addresses_but_not_the_parts_of_a_path() {
        for (text, count) in [
            ("tcp:192.0.2.1:6641", 1),
            ("unix:/run/a,b.sock", 1),
            ("unix:/a,b,unix:/c", 2),
            ("ssl:a:6641,ssl:[2001:db8::2]:6641, ssl:c:6641", 3),
        ] {
            let remotes: Remotes = text.parse().unwrap();
            assert_eq!(remotes.members().len(), count, "{text}");
            assert_eq!(remotes.to_string(), text.replace(' ', ""));
        }
        for (text, wrong) in [("", ""), ("tcp:a:1,", ""), ("tcp:a:1,b:2", "b:2")] {
            assert_eq!(text.parse::<Remotes>().unwrap_err().text, wrong);
        }
    }
}
