//! What follows the groups of a stream since Redis 8.6: the messages that `XADD ... IDMP` remembers.
//!
//! ```text
//! duration messages_max producer_count (name message_count (name id)*)* added duplicates
//! ```

use super::{Revision, push_id, take_id};
use crate::datatypes::streams::Retention;
use crate::datatypes::streams::idempotence::{Idempotence, Producer};
use crate::dump::budget::Budget;
use crate::dump::source::Source;
use crate::dump::{Compression, DumpError, push_len, push_number, push_string, require};

/// `None` for a revision without producers.
pub(crate) fn read(
    input: &mut impl Source,
    budget: &mut Budget,
    revision: Revision,
) -> Result<Option<Idempotence>, DumpError> {
    if revision < Revision::WithProducers {
        return Ok(None);
    }
    let retention = Retention { duration_secs: input.number()?, messages_max: input.number()? };
    require(retention.check().is_ok())?;
    let mut producers = Vec::new();
    for _ in 0..input.number()? {
        let name = input.string(budget.string_bytes_max)?;
        budget.spend(&name, size_of::<Producer>())?;
        let mut messages = Vec::new();
        for _ in 0..input.number()? {
            let message = input.string(budget.string_bytes_max)?;
            // The stored form repeats the name of the producer for each message.
            budget.spend(&message, name.len() + size_of::<Producer>())?;
            messages.push((message, take_id(input)?));
        }
        producers.push(Producer { name, messages });
    }
    let added = input.number()?;
    Ok(Some(Idempotence { retention, producers, added, duplicates: input.number()? }))
}

pub(crate) fn write(out: &mut Vec<u8>, idempotence: &Idempotence) {
    push_number(out, idempotence.retention.duration_secs);
    push_number(out, idempotence.retention.messages_max);
    push_len(out, idempotence.producers.len());
    for producer in &idempotence.producers {
        push_string(out, &producer.name, Compression::None);
        push_len(out, producer.messages.len());
        for (name, id) in &producer.messages {
            push_string(out, name, Compression::None);
            push_id(out, *id);
        }
    }
    push_number(out, idempotence.added);
    push_number(out, idempotence.duplicates);
}
