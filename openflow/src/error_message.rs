//! OFPT_ERROR, and the names of all errors of OpenFlow 1.5 and Open vSwitch (OpenFlow 1.5 §7.5.4).
//!
//! A standard error has a type and a code. Open vSwitch's own errors have type 0xffff, a number,
//! and experimenter 0x2320. The names are those that `ovs-ofctl` prints (Open vSwitch
//! `ofp-errors.h`).

use std::fmt;

use bytes::Bytes;

use crate::action::NICIRA;
use crate::error::{DecodeError, EncodeError};
use crate::header::Header;
use crate::wire::{Reader, Writer};

const EXPERIMENTER: u16 = 0xffff;

/// An error that a switch reports, with the start of the message that caused it.
///
/// `Display` prints the name, such as `OFPBAC_BAD_OUT_PORT`, or `type 2 code 99` for an error
/// without a name.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ErrorMessage {
    /// `OFPET_*`; 0xffff for an experimenter's error.
    pub kind: u16,
    /// The code within the type, or the number of an experimenter's error.
    pub code: u16,
    /// The experimenter that has defined the error. `None` unless the type is 0xffff.
    pub experimenter: Option<u32>,
    /// At least the first 64 bytes of the failed message. After a failed hello, a text.
    pub data: Bytes,
}

impl ErrorMessage {
    /// Returns the error's name, or `None` if it is unknown.
    #[must_use]
    pub fn name(&self) -> Option<&'static str> {
        if self.kind == EXPERIMENTER && self.experimenter != Some(NICIRA) {
            return None;
        }
        ERRORS
            .iter()
            .find(|(kind, code, _)| (*kind, *code) == (self.kind, self.code))
            .map(|(_, _, name)| *name)
    }

    /// Returns whether a flow was refused because its table has no space for another one
    /// (`OFPFMFC_TABLE_FULL`).
    #[must_use]
    pub fn is_table_full(&self) -> bool {
        (self.kind, self.code) == (5, 1)
    }

    /// Decodes the header of the failed message. `None` if the error does not contain one.
    ///
    /// In a bundle, this is the header of the bundled message, with the transaction ID that it was
    /// added with.
    #[must_use]
    pub fn failed(&self) -> Option<Header> {
        Header::decode(&mut Reader::new("failed message", &self.data)).ok()
    }

    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u16(self.kind);
        writer.u16(self.code);
        if let Some(experimenter) = self.experimenter {
            writer.u32(experimenter);
        }
        writer.slice(&self.data);
        Ok(())
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<ErrorMessage, DecodeError> {
        let (kind, code) = (reader.u16()?, reader.u16()?);
        let experimenter = match kind {
            EXPERIMENTER => Some(reader.u32()?),
            _ => None,
        };
        Ok(ErrorMessage {
            kind,
            code,
            experimenter,
            data: Bytes::copy_from_slice(reader.rest()),
        })
    }
}

impl fmt::Display for ErrorMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.name(), self.experimenter) {
            (Some(name), _) => f.write_str(name),
            (None, Some(experimenter)) => {
                write!(f, "experimenter {experimenter:#x} error {}", self.code)
            }
            (None, None) => write!(f, "type {} code {}", self.kind, self.code),
        }
    }
}

/// Type, code and name of every error.
#[rustfmt::skip]
pub(crate) const ERRORS: &[(u16, u16, &str)] = &[
    (0, 0, "OFPHFC_INCOMPATIBLE"), (0, 1, "OFPHFC_EPERM"), (1, 0, "OFPBRC_BAD_VERSION"), (1, 1, "OFPBRC_BAD_TYPE"),
    (1, 2, "OFPBRC_BAD_STAT"), (1, 3, "OFPBRC_BAD_VENDOR"), (1, 4, "OFPBRC_BAD_SUBTYPE"), (1, 5, "OFPBRC_EPERM"),
    (1, 6, "OFPBRC_BAD_LEN"), (1, 7, "OFPBRC_BUFFER_EMPTY"), (1, 8, "OFPBRC_BUFFER_UNKNOWN"),
    (1, 9, "OFPBRC_BAD_TABLE_ID"), (1, 10, "OFPBRC_IS_SECONDARY"), (1, 11, "OFPBRC_BAD_PORT"),
    (1, 12, "OFPBRC_BAD_PACKET"), (1, 13, "OFPBRC_MULTIPART_BUFFER_OVERFLOW"),
    (1, 14, "OFPBRC_MULTIPART_REQUEST_TIMEOUT"), (1, 15, "OFPBRC_MULTIPART_REPLY_TIMEOUT"),
    (1, 16, "OFPBRC_MULTIPART_BAD_SCHED"), (1, 17, "OFPBRC_PIPELINE_FIELDS_ONLY"), (1, 18, "OFPBRC_UNKNOWN"),
    (2, 0, "OFPBAC_BAD_TYPE"), (2, 1, "OFPBAC_BAD_LEN"), (2, 2, "OFPBAC_BAD_VENDOR"),
    (2, 3, "OFPBAC_BAD_VENDOR_TYPE"), (2, 4, "OFPBAC_BAD_OUT_PORT"), (2, 5, "OFPBAC_BAD_ARGUMENT"),
    (2, 6, "OFPBAC_EPERM"), (2, 7, "OFPBAC_TOO_MANY"), (2, 8, "OFPBAC_BAD_QUEUE"), (2, 9, "OFPBAC_BAD_OUT_GROUP"),
    (2, 10, "OFPBAC_MATCH_INCONSISTENT"), (2, 11, "OFPBAC_UNSUPPORTED_ORDER"), (2, 12, "OFPBAC_BAD_TAG"),
    (2, 13, "OFPBAC_BAD_SET_TYPE"), (2, 14, "OFPBAC_BAD_SET_LEN"), (2, 15, "OFPBAC_BAD_SET_ARGUMENT"),
    (2, 16, "OFPBAC_BAD_SET_MASK"), (2, 17, "OFPBAC_BAD_METER"), (3, 0, "OFPBIC_UNKNOWN_INST"),
    (3, 1, "OFPBIC_UNSUP_INST"), (3, 2, "OFPBIC_BAD_TABLE_ID"), (3, 3, "OFPBIC_UNSUP_METADATA"),
    (3, 4, "OFPBIC_UNSUP_METADATA_MASK"), (3, 5, "OFPBIC_BAD_EXPERIMENTER"), (3, 6, "OFPBIC_BAD_EXP_TYPE"),
    (3, 7, "OFPBIC_BAD_LEN"), (3, 8, "OFPBIC_EPERM"), (3, 9, "OFPBIC_DUP_INST"), (4, 0, "OFPBMC_BAD_TYPE"),
    (4, 1, "OFPBMC_BAD_LEN"), (4, 2, "OFPBMC_BAD_TAG"), (4, 3, "OFPBMC_BAD_DL_ADDR_MASK"),
    (4, 4, "OFPBMC_BAD_NW_ADDR_MASK"), (4, 5, "OFPBMC_BAD_WILDCARDS"), (4, 6, "OFPBMC_BAD_FIELD"),
    (4, 7, "OFPBMC_BAD_VALUE"), (4, 8, "OFPBMC_BAD_MASK"), (4, 9, "OFPBMC_BAD_PREREQ"), (4, 10, "OFPBMC_DUP_FIELD"),
    (4, 11, "OFPBMC_EPERM"), (5, 0, "OFPFMFC_UNKNOWN"), (5, 1, "OFPFMFC_TABLE_FULL"), (5, 2, "OFPFMFC_BAD_TABLE_ID"),
    (5, 3, "OFPFMFC_OVERLAP"), (5, 4, "OFPFMFC_EPERM"), (5, 5, "OFPFMFC_BAD_TIMEOUT"), (5, 6, "OFPFMFC_BAD_COMMAND"),
    (5, 7, "OFPFMFC_BAD_FLAGS"), (5, 8, "OFPFMFC_CANT_SYNC"), (5, 9, "OFPFMFC_BAD_PRIORITY"),
    (5, 10, "OFPFMFC_IS_SYNC"), (6, 0, "OFPGMFC_GROUP_EXISTS"), (6, 1, "OFPGMFC_INVALID_GROUP"),
    (6, 2, "OFPGMFC_WEIGHT_UNSUPPORTED"), (6, 3, "OFPGMFC_OUT_OF_GROUPS"), (6, 4, "OFPGMFC_OUT_OF_BUCKETS"),
    (6, 5, "OFPGMFC_CHAINING_UNSUPPORTED"), (6, 6, "OFPGMFC_WATCH_UNSUPPORTED"), (6, 7, "OFPGMFC_LOOP"),
    (6, 8, "OFPGMFC_UNKNOWN_GROUP"), (6, 9, "OFPGMFC_CHAINED_GROUP"), (6, 10, "OFPGMFC_BAD_TYPE"),
    (6, 11, "OFPGMFC_BAD_COMMAND"), (6, 12, "OFPGMFC_BAD_BUCKET"), (6, 13, "OFPGMFC_BAD_WATCH"),
    (6, 14, "OFPGMFC_EPERM"), (6, 15, "OFPGMFC_UNKNOWN_BUCKET"), (6, 16, "OFPGMFC_BUCKET_EXISTS"),
    (7, 0, "OFPPMFC_BAD_PORT"), (7, 1, "OFPPMFC_BAD_HW_ADDR"), (7, 2, "OFPPMFC_BAD_CONFIG"),
    (7, 3, "OFPPMFC_BAD_ADVERTISE"), (7, 4, "OFPPMFC_EPERM"), (8, 0, "OFPTMFC_BAD_TABLE"),
    (8, 1, "OFPTMFC_BAD_CONFIG"), (8, 2, "OFPTMFC_EPERM"), (9, 0, "OFPQOFC_BAD_PORT"), (9, 1, "OFPQOFC_BAD_QUEUE"),
    (9, 2, "OFPQOFC_EPERM"), (10, 0, "OFPSCFC_BAD_FLAGS"), (10, 1, "OFPSCFC_BAD_LEN"), (10, 2, "OFPSCFC_EPERM"),
    (11, 0, "OFPRRFC_STALE"), (11, 1, "OFPRRFC_UNSUP"), (11, 2, "OFPRRFC_BAD_ROLE"), (11, 3, "OFPRRFC_ID_UNSUP"),
    (11, 4, "OFPRRFC_ID_IN_USE"), (12, 0, "OFPMMFC_UNKNOWN"), (12, 1, "OFPMMFC_METER_EXISTS"),
    (12, 2, "OFPMMFC_INVALID_METER"), (12, 3, "OFPMMFC_UNKNOWN_METER"), (12, 4, "OFPMMFC_BAD_COMMAND"),
    (12, 5, "OFPMMFC_BAD_FLAGS"), (12, 6, "OFPMMFC_BAD_RATE"), (12, 7, "OFPMMFC_BAD_BURST"),
    (12, 8, "OFPMMFC_BAD_BAND"), (12, 9, "OFPMMFC_BAD_BAND_VALUE"), (12, 10, "OFPMMFC_OUT_OF_METERS"),
    (12, 11, "OFPMMFC_OUT_OF_BANDS"), (13, 0, "OFPTFFC_BAD_TABLE"), (13, 1, "OFPTFFC_BAD_METADATA"),
    (13, 5, "OFPTFFC_EPERM"), (13, 6, "OFPTFFC_BAD_CAPA"), (13, 7, "OFPTFFC_BAD_MAX_ENT"),
    (13, 8, "OFPTFFC_BAD_FEATURES"), (13, 9, "OFPTFFC_BAD_COMMAND"), (13, 10, "OFPTFFC_TOO_MANY"),
    (14, 0, "OFPBPC_BAD_TYPE"), (14, 1, "OFPBPC_BAD_LEN"), (14, 2, "OFPBPC_BAD_VALUE"), (14, 3, "OFPBPC_TOO_MANY"),
    (14, 4, "OFPBPC_DUP_TYPE"), (14, 5, "OFPBPC_BAD_EXPERIMENTER"), (14, 6, "OFPBPC_BAD_EXP_TYPE"),
    (14, 7, "OFPBPC_BAD_EXP_VALUE"), (14, 8, "OFPBPC_EPERM"), (15, 0, "OFPACFC_INVALID"),
    (15, 1, "OFPACFC_UNSUPPORTED"), (15, 2, "OFPACFC_EPERM"), (16, 0, "OFPMOFC_UNKNOWN"),
    (16, 1, "OFPMOFC_MONITOR_EXISTS"), (16, 2, "OFPMOFC_INVALID_MONITOR"), (16, 3, "OFPMOFC_UNKNOWN_MONITOR"),
    (16, 4, "OFPMOFC_BAD_COMMAND"), (16, 5, "OFPMOFC_BAD_FLAGS"), (16, 6, "OFPMOFC_BAD_TABLE_ID"),
    (16, 7, "OFPMOFC_BAD_OUT"), (17, 0, "OFPBFC_UNKNOWN"), (17, 1, "OFPBFC_EPERM"), (17, 2, "OFPBFC_BAD_ID"),
    (17, 3, "OFPBFC_BUNDLE_EXIST"), (17, 4, "OFPBFC_BUNDLE_CLOSED"), (17, 5, "OFPBFC_OUT_OF_BUNDLES"),
    (17, 6, "OFPBFC_BAD_TYPE"), (17, 7, "OFPBFC_BAD_FLAGS"), (17, 8, "OFPBFC_MSG_BAD_LEN"),
    (17, 9, "OFPBFC_MSG_BAD_XID"), (17, 10, "OFPBFC_MSG_UNSUP"), (17, 11, "OFPBFC_MSG_CONFLICT"),
    (17, 12, "OFPBFC_MSG_TOO_MANY"), (17, 13, "OFPBFC_MSG_FAILED"), (17, 14, "OFPBFC_TIMEOUT"),
    (17, 15, "OFPBFC_BUNDLE_IN_PROGRESS"), (17, 16, "OFPBFC_SCHED_NOT_SUPPORTED"), (17, 17, "OFPBFC_SCHED_FUTURE"),
    (17, 18, "OFPBFC_SCHED_PAST"), (0xffff, 2, "NXBRC_NXM_INVALID"), (0xffff, 3, "NXBRC_NXM_BAD_TYPE"),
    (0xffff, 4, "NXBRC_MUST_BE_ZERO"), (0xffff, 5, "NXBRC_BAD_REASON"), (0xffff, 9, "NXBRC_FM_BAD_EVENT"),
    (0xffff, 10, "NXBRC_UNENCODABLE_ERROR"), (0xffff, 11, "NXBAC_MUST_BE_ZERO"), (0xffff, 12, "NXFMFC_HARDWARE"),
    (0xffff, 13, "NXFMFC_BAD_TABLE_ID"), (0xffff, 15, "NXBAC_BAD_CONJUNCTION"), (0xffff, 16, "NXTTMFC_BAD_COMMAND"),
    (0xffff, 17, "NXTTMFC_BAD_OPT_LEN"), (0xffff, 18, "NXTTMFC_BAD_FIELD_IDX"), (0xffff, 19, "NXTTMFC_TABLE_FULL"),
    (0xffff, 20, "NXTTMFC_ALREADY_MAPPED"), (0xffff, 21, "NXTTMFC_DUP_ENTRY"), (0xffff, 22, "OFPBFC_BAD_VERSION"),
    (0xffff, 23, "NXQOFC_QUEUE_ERROR"), (0xffff, 34, "NXR_NOT_SUPPORTED"), (0xffff, 35, "NXR_STALE"),
    (0xffff, 36, "NXST_NOT_CONFIGURED"), (0xffff, 37, "NXFMFC_INVALID_TLV_FIELD"),
    (0xffff, 38, "NXTTMFC_INVALID_TLV_DEL"), (0xffff, 39, "NXBAC_BAD_HEADER_TYPE"),
    (0xffff, 40, "NXBAC_UNKNOWN_ED_PROP"), (0xffff, 41, "NXBAC_BAD_ED_PROP"),
    (0xffff, 42, "NXBAC_CT_DATAPATH_SUPPORT"), (0xffff, 43, "NXBMC_CT_DATAPATH_SUPPORT"),
    (0xffff, 44, "NXTFFC_DUP_TABLE"),
];
