//! Changes of groups and of their single buckets (OpenFlow 1.5 §7.3.4.3).
//!
//! A group in the pool has these bytes. Insertions can make it longer than a message.
//!
//! ```text
//! │ type, padding 2 │ ID 4 │ length of the properties 2 │ properties │ buckets │
//! ```

use bytes::BufMut as _;
use openflow_rs::{ALL_GROUPS, BUCKET_ALL, BUCKET_FIRST, BUCKET_LAST, HEADER_LENGTH};

use super::pool::{EntryId, Held, Needed, Pool};
use super::tables::Tables;
use super::{Refusal, decode, long, short};

/// A group mod. Its content is an entry of the pool, also if it is only a part of a group.
pub(super) struct GroupChange {
    command: u16,
    content: EntryId,
    /// The bucket that an insertion or a removal refers to.
    bucket: u32,
}

/// The parts of a group's bytes.
struct Group<'a> {
    /// Everything before the buckets.
    head: &'a [u8],
    buckets: Vec<&'a [u8]>,
}

impl GroupChange {
    pub(super) fn parse(message: &[u8], pool: &mut Pool) -> Result<GroupChange, Refusal> {
        let body = &message[HEADER_LENGTH..];
        let parts = body.get(16..);
        let parts = parts.and_then(|rest| rest.split_at_checked(short(body, 8).into()));
        let (buckets, properties) = parts.ok_or(BAD_BUCKET)?;
        let length = (properties.len() as u16).to_be_bytes();
        let bytes = [&body[2..8], &length, properties, buckets].concat();
        let content = match pool.groups.find(&bytes) {
            Some(known) => known,
            None => decode(message).map(|_| store(&bytes, pool))?,
        };
        Ok(GroupChange {
            command: short(body, 0),
            content,
            bucket: long(body, 12),
        })
    }
}

impl Tables {
    pub(super) fn group(&self, id: u32, pool: &Pool) -> Option<EntryId> {
        let key = pool.groups.find_key(&id.to_be_bytes())?;
        self.groups.get(key, &pool.groups)
    }

    pub(super) fn change_group(
        &mut self,
        change: &GroupChange,
        pool: &mut Pool,
    ) -> Result<(), Refusal> {
        let content = pool.groups.entry(change.content);
        let (id, key) = (long(&content.bytes, 2), content.key);
        let next = match (change.command, self.groups.get(key, &pool.groups)) {
            (DELETE, _) if id == ALL_GROUPS => {
                let all: Held = std::mem::take(&mut self.groups);
                for group in all.iter(&pool.groups) {
                    let id = long(&pool.groups.entry(group).bytes, 2);
                    self.remove_users(Needed::Group(id), pool);
                }
                return Ok(());
            }
            (DELETE, _) => {
                self.groups.remove(key);
                self.remove_users(Needed::Group(id), pool);
                return Ok(());
            }
            (ADD, Some(_)) => return Err(GROUP_EXISTS),
            (ADD | ADD_OR_MODIFY, _) | (MODIFY, Some(_)) => change.content,
            (MODIFY | INSERT_BUCKET | REMOVE_BUCKET, None) => return Err(UNKNOWN_GROUP),
            (INSERT_BUCKET | REMOVE_BUCKET, Some(known)) => {
                let mut group = Group::split(&pool.groups.entry(known).bytes);
                match change.command {
                    INSERT_BUCKET => group.insert(change.bucket, Group::split(&content.bytes))?,
                    _ => group.remove(change.bucket)?,
                }
                let bytes = [group.head, &group.buckets.concat()].concat();
                store(&bytes, pool)
            }
            (other, _) => return Err(Refusal::Unsupported(format!("group command {other}"))),
        };
        self.groups.put(next, &pool.groups);
        Ok(())
    }
}

impl<'a> Group<'a> {
    fn split(bytes: &'a [u8]) -> Group<'a> {
        let (head, mut rest) = bytes.split_at(8 + usize::from(short(bytes, 6)));
        let mut buckets = Vec::new();
        while let Some((bucket, after)) = rest.split_at_checked(short(rest, 0).max(8).into()) {
            buckets.push(bucket);
            rest = after;
        }
        Group { head, buckets }
    }

    fn position(&self, id: u32) -> Option<usize> {
        self.buckets.iter().position(|it| long(it, 4) == id)
    }

    fn insert(&mut self, place: u32, new: Group<'a>) -> Result<(), Refusal> {
        let exists = |bucket: &&[u8]| self.position(long(bucket, 4)).is_some();
        if new.buckets.iter().any(exists) {
            return Err(BUCKET_EXISTS);
        }
        let at = match place {
            BUCKET_FIRST => 0,
            BUCKET_LAST => self.buckets.len(),
            id => self.position(id).ok_or(UNKNOWN_BUCKET)? + 1,
        };
        self.buckets.splice(at..at, new.buckets);
        Ok(())
    }

    fn remove(&mut self, bucket: u32) -> Result<(), Refusal> {
        let count = self.buckets.len();
        let range = match bucket {
            BUCKET_ALL => 0..count,
            BUCKET_FIRST => 0..count.min(1),
            BUCKET_LAST => count.saturating_sub(1)..count,
            id => self
                .position(id)
                .map(|at| at..at + 1)
                .ok_or(UNKNOWN_BUCKET)?,
        };
        self.buckets.drain(range);
        Ok(())
    }
}

/// Returns the `ofp_group_desc` of a group, or several if one would be longer than `limit` bytes.
pub(super) fn describe(bytes: &[u8], limit: usize) -> Vec<Vec<u8>> {
    let Group { head, buckets } = Group::split(bytes);
    let properties = &head[8..];
    let mut shares = vec![Vec::new()];
    for bucket in buckets {
        match shares.last_mut() {
            Some(share) if 16 + properties.len() + share.len() + bucket.len() <= limit => {
                share.put_slice(bucket);
            }
            _ => shares.push(bucket.to_vec()),
        }
    }
    let description = |buckets: Vec<u8>| {
        let mut entry = Vec::new();
        entry.put_u16((16 + buckets.len() + properties.len()) as u16);
        entry.put_slice(&head[..6]);
        entry.put_u16(buckets.len() as u16);
        entry.put_bytes(0, 6);
        entry.put_slice(&buckets);
        entry.put_slice(properties);
        entry
    };
    shares.into_iter().map(description).collect()
}

fn store(bytes: &[u8], pool: &mut Pool) -> EntryId {
    let known = pool.groups.find(bytes);
    known.unwrap_or_else(|| pool.groups.add(bytes, &bytes[2..6], 0, &[]))
}

/// `OFPGC_*`
const ADD: u16 = 0;
const MODIFY: u16 = 1;
const DELETE: u16 = 2;
const INSERT_BUCKET: u16 = 3;
const REMOVE_BUCKET: u16 = 5;
const ADD_OR_MODIFY: u16 = 0x8000;
/// `OFPGMFC_*`
const GROUP_EXISTS: Refusal = Refusal::Error(6, 0);
const UNKNOWN_GROUP: Refusal = Refusal::Error(6, 8);
const BAD_BUCKET: Refusal = Refusal::Error(6, 12);
const UNKNOWN_BUCKET: Refusal = Refusal::Error(6, 15);
const BUCKET_EXISTS: Refusal = Refusal::Error(6, 16);
