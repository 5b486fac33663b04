//! [`WholeValue`]: all that a key holds, as the fields of one entry.

use ferrokit_protocol::refusal::Result;

use super::contents::visit_elements;
use crate::collection::Peeked;
use crate::db::Db;

/// What [`Db::whole_value`] finds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WholeValue {
    /// There is no such key.
    Absent,
    /// `type`, maybe `expire_at_ms`, and then `after` or each `after.NAME`.
    Fields(Vec<(Vec<u8>, Vec<u8>)>),
    /// It takes more bytes than were allowed.
    TooLarge,
    /// Its type has no such form, as a stream.
    Shapeless,
}

impl Db<'_> {
    /// Reads the present value of a key, if that is stored in at most so many bytes.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn whole_value(&mut self, key: &[u8], bytes_max: usize) -> Result<WholeValue> {
        let Some(state) = self.key_state(key).await? else { return Ok(WholeValue::Absent) };
        let mut fields = vec![(b"type".to_vec(), state.key_type.name().as_bytes().to_vec())];
        if let Some(at) = state.expire_at {
            fields.push((b"expire_at_ms".to_vec(), at.0.to_string().into_bytes()));
        }
        match self.peek_any(key).await? {
            None => return Ok(WholeValue::Absent),
            Some(Peeked::String(it)) if it.len() > bytes_max => return Ok(WholeValue::TooLarge),
            Some(Peeked::Collection(it)) if it.stored_bytes() > bytes_max => {
                return Ok(WholeValue::TooLarge);
            }
            Some(Peeked::String(string)) => fields.push((b"after".to_vec(), string.to_vec())),
            Some(Peeked::Collection(collection)) => {
                let push = |name: &[u8], value: &[u8]| {
                    fields.push(([b"after.", name].concat(), value.to_vec()));
                };
                if !visit_elements(collection, push).await? {
                    return Ok(WholeValue::Shapeless);
                }
            }
        }
        Ok(WholeValue::Fields(fields))
    }
}
