//! The schemas that the sessions of a process share.
//!
//! Sessions with equal schemas hold one copy. The first connections to many servers also get the
//! same reply to `get_schema`, byte for byte, so the last reply is recognised without parsing it.
//!
//! Must not: keep a schema alive, or grow with the replies of a server.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};

use serde_json::Value;

use crate::schema::DatabaseSchema;

/// A message that has answered `get_schema`.
struct Reply {
    /// The id of the request.
    id: u64,
    text: Box<[u8]>,
    schema: Weak<DatabaseSchema>,
}

/// Parses a schema, unless another connection has it. The nodes of a cluster mostly have the same,
/// and Open vSwitch's takes 130 kB.
pub(super) fn shared(json: &Value) -> Result<Arc<DatabaseSchema>, String> {
    static KNOWN: LazyLock<Mutex<HashMap<u64, Weak<DatabaseSchema>>>> =
        LazyLock::new(Mutex::default);
    // The map is consistent at every step, so a panic elsewhere does not matter.
    let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    // The hash has a random key, so that no server can aim at the schema of another.
    let hasher = known().hasher().clone();
    let hash = hasher.hash_one(json.to_string());
    if let Some(same) = known().get(&hash).and_then(Weak::upgrade) {
        return Ok(same);
    }
    let schema = Arc::new(DatabaseSchema::from_json(json).map_err(|error| error.to_string())?);
    let mut known = known();
    known.retain(|_, it| it.strong_count() > 0);
    known.insert(hash, Arc::downgrade(&schema));
    Ok(schema)
}

/// Returns the schema in a message, if that is the last remembered reply to a request with this id.
pub(super) fn recall(id: u64, text: &[u8]) -> Option<Arc<DatabaseSchema>> {
    let last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    let same = last.as_ref().filter(|it| it.id == id && *it.text == *text);
    same?.schema.upgrade()
}

/// Stores a reply for [`recall`], in the place of the last one.
pub(super) fn remember(id: u64, text: &[u8], schema: &Arc<DatabaseSchema>) {
    if text.len() <= REPLY_MAX {
        let (text, schema) = (text.into(), Arc::downgrade(schema));
        *LAST.lock().unwrap_or_else(PoisonError::into_inner) = Some(Reply { id, text, schema });
    }
}

static LAST: Mutex<Option<Reply>> = Mutex::new(None);

/// Longest reply that is remembered, in bytes. That of Open vSwitch is several times shorter.
const REPLY_MAX: usize = 256 << 10;
