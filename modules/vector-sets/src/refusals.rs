//! The refusals of the public functions, by their cause. Their texts are those of Redis.

use ferrokit_module::Refusal;
use ferrokit_module::failure::{Error, ErrorKind};

ferrokit_module::refusals! {
    NoSuchElement {
        NO_SUCH_ELEMENT = "ERR element not found in set";
    }
    DimensionMismatch {
        dimension_mismatch(given, stored) =
            "ERR Vector dimension mismatch - got {given} but set has {stored}";
        projection_mismatch(given, expected) =
            "ERR Input dimension mismatch for projection - got {given} but projection expects {expected}";
    }
    InvalidQuery {
        filter_syntax(near) = "ERR syntax error in FILTER expression near: {near}";
    }
    InvalidArgument {
        INVALID_VECTOR = "ERR invalid vector specification";
        INVALID_DEGREE = "ERR invalid M";
        INVALID_WIDTH = "ERR invalid EF";
        INVALID_EPSILON = "ERR invalid EPSILON";
        OTHER_QUANTIZATION = "ERR asked quantization mismatch with existing vector set";
        OTHER_DEGREE = "ERR asked M value mismatch with existing vector set";
        NO_PROJECTION = "ERR cannot add projection to existing set without projection";
    }
    LimitExceeded {
        SET_IS_FULL = "ERR the vector set has reached its largest size";
        LONG_FILTER = "ERR the FILTER expression has more than 512 operators";
        DEEP_FILTER = "ERR the FILTER expression has more than 64 levels";
    }
}

pub(crate) fn damaged() -> Refusal {
    let why = "the vector set is damaged, or a newer version has written it";
    Error::new(ErrorKind::Corruption, "vector set", why).into()
}
