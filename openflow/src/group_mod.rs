//! OFPT_GROUP_MOD: adds, changes and deletes groups, and single buckets of them (OpenFlow 1.5
//! §7.3.4.3).

use bytes::Bytes;

use crate::error::{DecodeError, EncodeError};
use crate::group::{Bucket, Group, GroupType, decode_buckets, decode_properties, encode_buckets};
use crate::header::message;
use crate::message::kind;
use crate::wire::{Reader, Writer};

/// All groups (`OFPG_ALL`), in deletes.
pub const ALL_GROUPS: u32 = 0xffff_fffc;
/// The first bucket (`OFPG_BUCKET_FIRST`).
pub const BUCKET_FIRST: u32 = 0xffff_fffd;
/// The last bucket (`OFPG_BUCKET_LAST`).
pub const BUCKET_LAST: u32 = 0xffff_fffe;
/// All buckets (`OFPG_BUCKET_ALL`).
pub const BUCKET_ALL: u32 = 0xffff_ffff;

/// Command of a group mod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u16)]
pub enum GroupCommand {
    /// Adds a group. The switch refuses it if a group with this ID exists.
    Add = 0,
    /// Replaces the group's type, buckets and selection.
    Modify = 1,
    /// Deletes the group, or all groups.
    Delete = 2,
    /// Inserts buckets after the one with ID `command_bucket_id`, or as the first or last ones.
    InsertBucket = 3,
    /// Removes the bucket with ID `command_bucket_id`, or the first, the last or all buckets.
    RemoveBucket = 5,
    /// Adds a group, or replaces the one with this ID. An extension of Open vSwitch.
    AddOrModify = 0x8000,
}

/// OFPT_GROUP_MOD.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct GroupMod {
    /// The command.
    pub command: GroupCommand,
    /// The group. For an insertion, it contains only the new buckets.
    pub group: Group,
    /// The bucket that insertions and removals refer to. [`BUCKET_ALL`] for other commands.
    pub command_bucket_id: u32,
}

impl GroupMod {
    /// Creates a command for a whole group.
    #[must_use]
    pub fn new(command: GroupCommand, group: Group) -> GroupMod {
        GroupMod {
            command,
            group,
            command_bucket_id: BUCKET_ALL,
        }
    }

    /// Creates the command that deletes a group. [`ALL_GROUPS`] selects all.
    #[must_use]
    pub fn delete(id: u32) -> GroupMod {
        GroupMod::new(GroupCommand::Delete, Group::empty(id, GroupType::All))
    }

    /// Creates the command that inserts buckets into a group of type `kind`.
    ///
    /// `after` is the ID of the bucket before the new ones, [`BUCKET_FIRST`] or [`BUCKET_LAST`].
    #[must_use]
    pub fn insert_buckets(id: u32, kind: GroupType, after: u32, buckets: Vec<Bucket>) -> GroupMod {
        let group = Group {
            buckets,
            ..Group::empty(id, kind)
        };
        GroupMod {
            command: GroupCommand::InsertBucket,
            group,
            command_bucket_id: after,
        }
    }

    /// Creates the command that removes a bucket from a group of type `kind`.
    #[must_use]
    pub fn remove_bucket(id: u32, kind: GroupType, bucket: u32) -> GroupMod {
        GroupMod {
            command: GroupCommand::RemoveBucket,
            group: Group::empty(id, kind),
            command_bucket_id: bucket,
        }
    }

    /// Encodes the message with its header.
    ///
    /// # Errors
    /// If a value is wider than its field, or the message would be longer than 65,535 bytes.
    pub fn message(&self, xid: u32) -> Result<Bytes, EncodeError> {
        message(kind::GROUP_MOD, xid, |writer| self.encode(writer))
    }

    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u16(self.command as u16);
        writer.u8(self.group.kind as u8);
        writer.zeros(1);
        writer.u32(self.group.id);
        let length_at = writer.len();
        writer.zeros(4);
        writer.u32(self.command_bucket_id);
        encode_buckets(writer, &self.group, length_at)
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<GroupMod, DecodeError> {
        let command = match reader.u16()? {
            0 => GroupCommand::Add,
            1 => GroupCommand::Modify,
            2 => GroupCommand::Delete,
            3 => GroupCommand::InsertBucket,
            5 => GroupCommand::RemoveBucket,
            0x8000 => GroupCommand::AddOrModify,
            command => {
                let rule = "0 to 3, 5 or 0x8000";
                return Err(DecodeError::value("group mod command", command, rule));
            }
        };
        let kind = GroupType::decode(reader.u8()?)?;
        reader.skip(1)?;
        let (id, length) = (reader.u32()?, usize::from(reader.u16()?));
        reader.skip(2)?;
        let command_bucket_id = reader.u32()?;
        let buckets = decode_buckets(reader.part("buckets", length)?)?;
        let selection = decode_properties(reader)?;
        Ok(GroupMod {
            command,
            group: Group {
                id,
                kind,
                buckets,
                selection,
            },
            command_bucket_id,
        })
    }
}
