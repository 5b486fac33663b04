//! The refusals of operations, by their cause. Clients match some of these texts.

ferrokit_module::refusals! {
    NoSuchSeries {
        NO_SUCH_KEY = "ERR TSDB: the key does not exist";
    }
    KeyExists {
        KEY_EXISTS = "ERR TSDB: key already exists";
    }
    DuplicateSample {
        BLOCKED =
            "ERR TSDB: Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode";
        MIXED_NAN =
            "ERR TSDB: Error at upsert, the policies MIN, MAX and SUM cannot combine NaN with a number";
    }
    SampleTooOld {
        TOO_OLD = "ERR TSDB: Timestamp is older than retention";
        NOT_NEWEST =
            "ERR TSDB: timestamp must be equal to or higher than the maximum existing timestamp";
        BUCKET_EXPIRED =
            "ERR TSDB: Can't delete an event which is older than retention time, in such case no valid way to update the downsample";
    }
    NotFinite {
        NAN_INCREMENT = "ERR TSDB: cannot increment/decrement NaN value";
        NOT_FINITE = "ERR TSDB: the result would be infinite";
    }
    NoSuchRule {
        NO_SUCH_RULE = "ERR TSDB: compaction rule does not exist";
    }
    RuleConflict {
        SAME_KEY = "ERR TSDB: the source key and destination key should be different";
        SOURCE_IS_DESTINATION = "ERR TSDB: the source key already has a source rule";
        DESTINATION_IS_TAKEN = "ERR TSDB: the destination key already has a src rule";
        DESTINATION_IS_SOURCE = "ERR TSDB: the destination key already has a dst rule";
    }
    InvalidQuery {
        BAD_FILTER = "ERR TSDB: failed parsing labels";
        NO_MATCHER = "ERR TSDB: please provide at least one matcher";
    }
    InvalidArgument {
        BAD_TIMESTAMP = "ERR TSDB: invalid timestamp, must be a nonnegative integer";
        BAD_VALUE = "ERR TSDB: invalid value";
        BAD_RETENTION = "ERR TSDB: Couldn't parse RETENTION";
        BAD_CHUNK_SIZE =
            "ERR TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]";
        BAD_IGNORE = "ERR TSDB: IGNORE arguments cannot be negative";
        BAD_LABELS = "ERR TSDB: Couldn't parse LABELS";
        BAD_DURATION = "ERR TSDB: bucketDuration must be greater than zero";
        BAD_AGGREGATORS = "ERR TSDB: an aggregation takes 1 to 16 aggregators";
        FIXED_ENCODING = "ERR TSDB: the encoding of a series cannot be changed";
    }
    LimitExceeded {
        LONG_LABELS = "ERR TSDB: the labels of a series may have at most 64 KiB";
        LONG_FILTER = "ERR TSDB: a filter may have at most 1024 expressions";
        LONG_RULES = "ERR TSDB: the rules of a series may have at most 32 KiB, with their keys";
        TOO_MANY_VALUES =
            "ERR TSDB: the result has more than 10000000 values; use COUNT, longer buckets or a shorter range";
    }
    Damaged {
        DAMAGED = "ERR TSDB: the series is damaged, or a later version has written it";
    }
    Unsupported {
        FOREIGN_AGGREGATOR = "ERR TSDB: a rule in the payload has an unknown aggregator";
        FOREIGN_CHAIN = "ERR TSDB: the series in the payload is both the source and the destination of a rule";
    }
}

/// Declares refusals about the words of a request. Only clients get them, so they need no cause.
macro_rules! request_refusals {
    ($($name:ident = $text:literal;)*) => {
        $(pub(crate) const $name: ferrokit_module::Refusal =
            ferrokit_module::Refusal::text(concat!("ERR TSDB: ", $text));)*
    };
}
pub(crate) use request_refusals;
