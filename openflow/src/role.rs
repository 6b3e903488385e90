//! OFPT_ROLE_REQUEST, OFPT_ROLE_REPLY and OFPT_ROLE_STATUS: which controllers may change a switch
//! (OpenFlow 1.5 §7.3.8, §7.4.4).

use crate::error::{DecodeError, EncodeError};
use crate::wire::{Reader, Writer};

/// Role of a controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u32)]
pub enum ControllerRole {
    /// Requests the current role without a change.
    NoChange = 0,
    /// The controller may change the switch, like all others with this role.
    Equal = 1,
    /// The controller may change the switch. The previous master becomes slave.
    Master = 2,
    /// The controller may only read.
    Slave = 3,
}

/// OFPT_ROLE_REQUEST and OFPT_ROLE_REPLY.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Role {
    /// The requested role, or the current one.
    pub role: ControllerRole,
    /// Generation of the election, for master and slave only. If the switch has seen a later one
    /// (modulo 2⁶⁴), it refuses the request with OFPRRFC_STALE.
    pub generation_id: u64,
}

impl Role {
    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u32(self.role as u32);
        writer.zeros(4);
        writer.u64(self.generation_id);
        Ok(())
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<Role, DecodeError> {
        let role = ControllerRole::decode(&mut reader)?;
        reader.skip(4)?;
        let generation_id = reader.u64()?;
        reader.end()?;
        Ok(Role {
            role,
            generation_id,
        })
    }
}

/// OFPT_ROLE_STATUS: reports that this controller's role has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct RoleStatus {
    /// The new role.
    pub role: ControllerRole,
    /// `OFPCRR_*`: 0 another controller became master, 1 the switch was configured, 2 experimenter.
    pub reason: u8,
    /// The latest generation that the switch has seen.
    pub generation_id: u64,
}

impl RoleStatus {
    pub(crate) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.u32(self.role as u32);
        writer.u8(self.reason);
        writer.zeros(3);
        writer.u64(self.generation_id);
        Ok(())
    }

    pub(crate) fn decode(mut reader: Reader<'_>) -> Result<RoleStatus, DecodeError> {
        let (role, reason) = (ControllerRole::decode(&mut reader)?, reader.u8()?);
        reader.skip(3)?;
        let generation_id = reader.u64()?;
        reader.end()?;
        Ok(RoleStatus {
            role,
            reason,
            generation_id,
        })
    }
}

impl ControllerRole {
    fn decode(reader: &mut Reader<'_>) -> Result<ControllerRole, DecodeError> {
        match reader.u32()? {
            0 => Ok(ControllerRole::NoChange),
            1 => Ok(ControllerRole::Equal),
            2 => Ok(ControllerRole::Master),
            3 => Ok(ControllerRole::Slave),
            role => Err(DecodeError::value("role", role, "0 to 3")),
        }
    }
}
