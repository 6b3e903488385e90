//! The time until which the old CAs stay trusted while CAs are being replaced.
//!
//! It is in an annotation of the Secret `weft-authorities`. The leader writes it, and users can
//! change it: `now` ends the change at once. A Secret without the annotation, as earlier versions
//! of weft write it, gets one when the leader first reads it.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use super::{AUTHORITIES, Trust};

/// The end of trust in the old CAs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TrustedUntil {
    /// A user has ended it.
    Now,
    /// The time at which it ends, in seconds since 1970. Nodes that can still be set up get their
    /// new certificates first.
    Time(i64),
}

impl Trust {
    /// Reads until when the old CAs stay trusted, and sets that time if there is none. `now` is in
    /// seconds since 1970.
    pub(crate) async fn old_trusted_until(&self, now: i64) -> Result<TrustedUntil, kube::Error> {
        let until = now.saturating_add(TRUSTED_FOR);
        // If the Secret is gone, this replica restarts soon.
        let Some(mut secret) = self.storage.read().await? else {
            return Ok(TrustedUntil::Time(until));
        };
        let annotations = secret.annotations_mut();
        if let Some(stored) = annotations.get(TRUSTED_UNTIL).and_then(|text| parse(text)) {
            return Ok(stored);
        }
        if annotations
            .insert(TRUSTED_UNTIL.to_owned(), time_text(until))
            .is_some()
        {
            tracing::warn!(
                "Secret {AUTHORITIES}: {TRUSTED_UNTIL} is invalid, so the old CAs stay trusted until {}; write such a time, or now",
                time_text(until)
            );
        }
        // The API server refuses this if the Secret was written since. The caller tries again.
        self.storage.replace(&secret).await?;
        Ok(TrustedUntil::Time(until))
    }

    /// Returns the command that ends trust in the old CAs at once.
    pub(crate) async fn command_to_end(&self) -> Result<String, kube::Error> {
        let secret = self.storage.read_metadata().await?;
        let namespace = secret.and_then(|secret| secret.namespace);
        let namespace = namespace.unwrap_or_default();
        Ok(format!(
            "kubectl annotate --overwrite -n {namespace} secret {AUTHORITIES} {TRUSTED_UNTIL}=now"
        ))
    }
}

/// Returns a time in seconds since 1970 as text, such as `2025-01-31T12:00:00Z`.
pub(crate) fn time_text(seconds: i64) -> String {
    Timestamp::from_second(seconds)
        .unwrap_or(Timestamp::MAX)
        .to_string()
}

fn parse(text: &str) -> Option<TrustedUntil> {
    match text.trim() {
        text if text.eq_ignore_ascii_case("now") => Some(TrustedUntil::Now),
        text => {
            let time = text.parse::<Timestamp>().ok()?;
            Some(TrustedUntil::Time(time.as_second()))
        }
    }
}

/// Annotation of the Secret: a time, or `now`.
pub(super) const TRUSTED_UNTIL: &str = "weft.dev/old-trusted-until";
/// Time in seconds after which a change of the CAs ends without the nodes that cannot be set up: a
/// day.
const TRUSTED_FOR: i64 = 86_400;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_time_reads_back_the_same_and_users_can_write_now() {
        let time = 1_700_000_000;
        assert_eq!(parse(&time_text(time)), Some(TrustedUntil::Time(time)));
        assert_eq!(parse("now"), Some(TrustedUntil::Now));
        assert_eq!(parse("Now"), Some(TrustedUntil::Now));
        assert_eq!(parse("tomorrow"), None);
    }
}
