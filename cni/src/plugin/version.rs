//! Versions of the CNI specification that the plugin supports.

use serde::{Serialize, Serializer};

/// A version of the specification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    /// Results with interfaces, and chained plugins.
    V0_3_1,
    /// CHECK, and `prevResult` for DEL.
    V0_4_0,
    /// Addresses without a `version` key.
    V1_0_0,
    /// GC, STATUS, and the MTU of interfaces.
    V1_1_0,
}

impl Version {
    /// All versions, oldest first.
    pub(super) const ALL: [Version; 4] = [
        Version::V0_3_1,
        Version::V0_4_0,
        Version::V1_0_0,
        Version::V1_1_0,
    ];

    /// Returns the version as the specification writes it.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Version::V0_3_1 => "0.3.1",
            Version::V0_4_0 => "0.4.0",
            Version::V1_0_0 => "1.0.0",
            Version::V1_1_0 => "1.1.0",
        }
    }

    /// Returns the version of this name, if it is supported.
    pub(super) fn named(text: &str) -> Option<Version> {
        Version::ALL
            .into_iter()
            .find(|version| version.as_str() == text)
    }

    /// Returns the `cniVersion` of a configuration, which every answer must repeat even if it is
    /// not supported. Without one, returns the newest.
    pub(super) fn asked_for(input: &[u8]) -> String {
        #[derive(serde::Deserialize)]
        struct Requested {
            #[serde(rename = "cniVersion")]
            version: String,
        }
        serde_json::from_slice(input).map_or_else(
            |_| Version::V1_1_0.as_str().to_owned(),
            |Requested { version }| version,
        )
    }
}

impl Serialize for Version {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
