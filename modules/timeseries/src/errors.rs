//! The refusals of operations. Clients match some of these texts.

use ferrokit_module::Refusal;

macro_rules! refusals {
    ($($name:ident = $text:literal;)*) => {
        $(pub(crate) const $name: ferrokit_module::Refusal =
            ferrokit_module::Refusal::text(concat!("ERR TSDB: ", $text));)*
    };
}
pub(crate) use refusals;

refusals! {
    NO_SUCH_KEY = "the key does not exist";
    KEY_EXISTS = "key already exists";
    DAMAGED = "the series is damaged, or a later version has written it";
    FOREIGN_PAYLOAD = "ferrokit cannot read the payloads of RedisTimeSeries; copy the samples with TS.RANGE and TS.MADD";

    BAD_TIMESTAMP = "invalid timestamp, must be a nonnegative integer";
    BAD_VALUE = "invalid value";
    BAD_RETENTION = "Couldn't parse RETENTION";
    BAD_CHUNK_SIZE = "CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]";
    BAD_IGNORE = "IGNORE arguments cannot be negative";
    BAD_LABELS = "Couldn't parse LABELS";
    LONG_LABELS = "the labels of a series may have at most 64 KiB";
    BAD_FILTER = "failed parsing labels";
    LONG_FILTER = "a filter may have at most 1024 expressions";
    NO_MATCHER = "please provide at least one matcher";
    BAD_DURATION = "bucketDuration must be greater than zero";
    BAD_AGGREGATORS = "an aggregation takes 1 to 16 aggregators";

    BLOCKED = "Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode";
    MIXED_NAN = "Error at upsert, the policies MIN, MAX and SUM cannot combine NaN with a number";
    NAN_INCREMENT = "cannot increment/decrement NaN value";
    NOT_FINITE = "the result would be infinite";
    TOO_OLD = "Timestamp is older than retention";
    NOT_NEWEST = "timestamp must be equal to or higher than the maximum existing timestamp";
    BUCKET_EXPIRED = "Can't delete an event which is older than retention time, in such case no valid way to update the downsample";

    SAME_KEY = "the source key and destination key should be different";
    SOURCE_IS_DESTINATION = "the source key already has a source rule";
    DESTINATION_IS_TAKEN = "the destination key already has a src rule";
    DESTINATION_IS_SOURCE = "the destination key already has a dst rule";
    NO_SUCH_RULE = "compaction rule does not exist";
    LONG_RULES = "the rules of a series may have at most 32 KiB, with their keys";

    TOO_MANY_VALUES = "the result has more than 10000000 values; use COUNT, longer buckets or a shorter range";
}

/// Fails with `refusal` unless a condition holds.
pub(crate) fn require(holds: bool, refusal: Refusal) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(refusal) }
}
