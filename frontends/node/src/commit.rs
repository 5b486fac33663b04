//! [`Commit`]: a commit request that has been checked.

use bytes::Bytes;
use ferrokit_engine::{Error, KeyspaceId, Mutation, Sequence, StampAt};
use ferrokit_proto::TransactionId;
use ferrokit_proto::v1::{self, CommitRequest, Limits, Operation, Range, Reason};
use tonic::Result;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const RESULT_OF_MUTATION: &str = "atomic operation";
const READS_OF_MUTATIONS: &str = "atomic operations";

#[derive(Default)]
pub(crate) struct Commit {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) id: Option<TransactionId>,
    /// Of the writes, to tell a copy from another commit with the same id. 0 without an id.
    pub(crate) digest: u64,
    pub(crate) read_timestamp: Option<Sequence>,
    pub(crate) after_timestamp: Option<Sequence>,
    pub(crate) read_keys: Vec<Bytes>,
    pub(crate) read_ranges: Vec<Range>,
    pub(crate) writes: Vec<Write>,
    pub(crate) write_conflicts: Vec<Range>,
    pub(crate) items: usize,
    pub(crate) bytes: usize,
}

pub(crate) enum Write {
    Set(Bytes, Bytes),
    Clear(Bytes),
    ClearRange(Range),
    Stamped(Bytes, Bytes, StampAt),
    Mutate(Bytes, Mutation, Bytes),
}

impl Commit {
    pub(crate) fn check(
        keyspace: KeyspaceId,
        request: CommitRequest,
        limits: &Limits,
    ) -> Result<Self> {
        let CommitRequest { read_keys, mut read_ranges, writes, .. } = request;
        let mut write_conflicts = request.write_conflict_ranges;
        let reads = read_keys.len() + read_ranges.len();
        if request.read_timestamp == 0 && reads > 0 {
            return Err(Reason::Invalid.status("a commit with reads needs their read_timestamp"));
        }
        let id = request.transaction_id[..].try_into().ok().map(TransactionId);
        if id.is_none() && !request.transaction_id.is_empty() {
            return Err(Reason::Invalid.status("a transaction id has 16 bytes"));
        }
        let items = reads + writes.len() + write_conflicts.len();
        let mut bytes = 0;
        for key in &read_keys {
            limits.check_key(key)?;
            bytes += key.len();
        }
        for range in read_ranges.iter().chain(&write_conflicts) {
            limits.check_range(range)?;
            bytes += range.bytes();
        }
        for write in &writes {
            bytes += write.key.len() + write.value.len() + write.end.as_ref().map_or(0, Bytes::len);
        }
        limits.check_transaction(items, bytes)?;
        let digest = id.map_or(0, |_| digest(keyspace, &writes, &write_conflicts));
        read_ranges.retain(|range| !range.is_empty());
        write_conflicts.retain(|range| !range.is_empty());
        let writes =
            writes.into_iter().map(|it| Write::check(it, limits)).collect::<Result<_>>()?;
        let given = |timestamp| (timestamp > 0).then_some(Sequence(timestamp));
        Ok(Self {
            keyspace,
            id,
            digest,
            read_timestamp: given(request.read_timestamp),
            after_timestamp: given(request.after_timestamp),
            read_keys,
            read_ranges,
            writes,
            write_conflicts,
            items,
            bytes,
        })
    }

    /// One write that has been checked, without an id.
    pub(crate) fn single(keyspace: KeyspaceId, write: Write) -> Self {
        Self { keyspace, writes: vec![write], items: 1, ..Self::default() }
    }

    pub(crate) fn only_removes(&self) -> bool {
        self.writes.iter().all(|write| matches!(write, Write::Clear(_) | Write::ClearRange(_)))
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.writes.is_empty() && self.write_conflicts.is_empty()
    }

    pub(crate) fn clears_ranges(&self) -> bool {
        self.writes.iter().any(|write| matches!(write, Write::ClearRange(_)))
    }

    /// The atomic operations whose result may be as long as the stored value. That of the others is
    /// as long as their operand.
    pub(crate) fn rewrites(&self) -> usize {
        use Mutation::{Append, ByteMax, ByteMin, CompareAndClear};
        let is_rewrite = |write: &&Write| {
            matches!(write, Write::Mutate(_, Append | ByteMin | ByteMax | CompareAndClear, _))
        };
        self.writes.iter().filter(is_rewrite).count()
    }
}

/// Records hold it, so it must stay the same in all versions.
fn digest(keyspace: KeyspaceId, writes: &[v1::Write], conflicts: &[Range]) -> u64 {
    let mut digest = u64::from(keyspace.0);
    let mut add = |bytes: &[u8]| digest = xxh3_64_with_seed(bytes, digest);
    for v1::Write { operation, key, value, end, stamp_offset } in writes {
        add(&[*operation as u8, end.is_some().into()]);
        add(&stamp_offset.to_le_bytes());
        [key, value].into_iter().chain(end).for_each(|field| add(field));
    }
    for Range { begin, end } in conflicts {
        add(&[end.is_some().into()]);
        [begin].into_iter().chain(end).for_each(|field| add(field));
    }
    digest
}

/// Refuses the result of an atomic operation that is too long.
pub(crate) fn check_result(value: &[u8], limits: &Limits) -> Result<(), Error> {
    if value.len() as u64 > limits.value_bytes {
        let message = format!("the result has more than {} bytes", limits.value_bytes);
        return Err(Error::invalid(RESULT_OF_MUTATION, message));
    }
    Ok(())
}

/// Limits the stored values that the atomic operations of a commit read, because a short request
/// could otherwise load gigabytes.
pub(crate) fn check_read_bytes(total: u64, limits: &Limits) -> Result<(), Error> {
    if total > limits.transaction_bytes {
        let message =
            format!("the values to change have more than {} bytes", limits.transaction_bytes);
        return Err(Error::invalid(READS_OF_MUTATIONS, message));
    }
    Ok(())
}

/// Tells apart the limits that only show while a commit is applied.
pub(crate) fn reason_of_invalid(error: &Error) -> Reason {
    match error.operation() {
        RESULT_OF_MUTATION => Reason::ValueTooLarge,
        READS_OF_MUTATIONS | "delete_range" => Reason::TransactionTooLarge,
        _ => Reason::Invalid,
    }
}

impl Write {
    /// Stores a value, or removes the key.
    pub(crate) fn of_key(key: &[u8], value: Option<Bytes>) -> Self {
        let key = Bytes::copy_from_slice(key);
        match value {
            Some(value) => Self::Set(key, value),
            None => Self::Clear(key),
        }
    }

    fn check(write: v1::Write, limits: &Limits) -> Result<Self> {
        let v1::Write { operation, key, value, end, stamp_offset } = write;
        let operation = Operation::try_from(operation)
            .map_err(|_| Reason::Invalid.status(format!("there is no operation {operation}")))?;
        if operation != Operation::ClearRange {
            limits.check_key(&key)?;
        }
        limits.check_value(&value)?;
        Ok(match (operation, operation.mutation(), end, stamp_offset as usize) {
            (_, Some(mutation), None, 0) => Self::Mutate(key, mutation, value),
            (Operation::Set, _, None, 0) => Self::Set(key, value),
            (Operation::Clear, _, None, 0) if value.is_empty() => Self::Clear(key),
            (Operation::ClearRange, _, end, 0) if value.is_empty() => {
                let range = Range { begin: key, end };
                limits.check_range(&range)?;
                Self::ClearRange(range)
            }
            (Operation::SetVersionstampedKey, _, None, at) => {
                Self::Stamped(key, value, StampAt::Key(at))
            }
            (Operation::SetVersionstampedValue, _, None, at) => {
                Self::Stamped(key, value, StampAt::Value(at))
            }
            _ => {
                let message =
                    format!("{} has a field that it does not use", operation.as_str_name());
                return Err(Reason::Invalid.status(message));
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_that_records_hold_stays_the_same() {
        let write = v1::Write { key: "key".into(), value: "value".into(), ..Default::default() };
        let conflict = Range { begin: "a".into(), end: Some("b".into()) };
        assert_eq!(digest(KeyspaceId(1), &[write], &[conflict]), 0x42e0_360e_aac8_b18b);
    }
}
