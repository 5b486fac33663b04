//! [`State`]: the settings and the counts of a filter, in either layout.

use ferrokit_module::types::ValueReader;
use ferrokit_module::{Result, require};

use super::blocked::Blocked;
use super::classic::Chain;
use super::{ERROR_RATE_MAX, Info, Layout, Options};
use crate::errors::{DAMAGED, ERROR_RATE_RANGE, NO_CAPACITY, TOO_LARGE};
use crate::fields::{Record, state_fields};

const BLOCKED: u8 = 0;
const CLASSIC: u8 = 1;

pub(super) struct State {
    pub(super) expansion: u32,
    pub(super) shape: Shape,
}

pub(super) enum Shape {
    Blocked(Blocked),
    Classic(Chain),
}

impl State {
    #[cold]
    pub(super) fn new(options: &Options) -> Result<Self> {
        let Options { error_rate, capacity, expansion, layout } = *options;
        require(error_rate > 0.0 && error_rate < 1.0, ERROR_RATE_RANGE)?;
        require(capacity > 0, NO_CAPACITY)?;
        let error_rate = error_rate.min(ERROR_RATE_MAX);
        let may_grow = expansion > 0;
        let shape = match layout {
            Layout::Blocked => Blocked::new(capacity, error_rate, may_grow).map(Shape::Blocked),
            Layout::Classic => Chain::new(capacity, error_rate, may_grow).map(Shape::Classic),
        };
        Ok(Self { expansion, shape: shape.ok_or(TOO_LARGE)? })
    }

    #[inline]
    pub(super) fn of(value: &ValueReader<'_>) -> Result<Self> {
        Self::parse(value.state()).ok_or(DAMAGED)
    }

    #[inline]
    pub(super) fn parse(state: &[u8]) -> Option<Self> {
        let mut fields = state_fields(state)?;
        let expansion = fields.u32()?;
        let shape = match fields.u8()? {
            BLOCKED => Shape::Blocked(Blocked::parse(&mut fields)?),
            CLASSIC => Shape::Classic(Chain::parse(&mut fields)?),
            _ => return None,
        };
        fields.is_empty().then_some(Self { expansion, shape })
    }

    #[inline]
    pub(super) fn encode(&self) -> Record {
        let mut record = Record::of_state();
        record.put(self.expansion.to_le_bytes());
        match &self.shape {
            Shape::Blocked(blocked) => {
                record.put([BLOCKED]);
                blocked.encode(&mut record);
            }
            Shape::Classic(chain) => {
                record.put([CLASSIC]);
                chain.encode(&mut record);
            }
        }
        record
    }

    pub(super) fn info(&self) -> Info {
        match &self.shape {
            Shape::Blocked(blocked) => blocked.info(self.expansion),
            Shape::Classic(chain) => chain.info(self.expansion),
        }
    }
}
