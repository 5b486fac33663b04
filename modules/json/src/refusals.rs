//! The refusals of the public functions, by their cause. Clients match some of these texts.

ferrokit_module::refusals! {
    NoSuchKey {
        NO_DOCUMENT = "ERR could not perform this operation on a key that doesn't exist";
        NOT_AT_ROOT = "ERR new objects must be created at the root";
    }
    NoSuchPath {
        absent_path(path, alternative) = "ERR Path '{path}' does not exist{alternative}";
    }
    InvalidPath {
        path_syntax(position, path, fault) =
            "ERR Error occurred at position {position} of '{path}': {fault}";
        invalid_pattern(why) = "ERR invalid regular expression: {why}";
        COMPUTED = "ERR the path computes a value, so it names nothing to change";
        NOT_DEFINITE = "Err wrong static path";
    }
    InvalidJson {
        json_syntax(fault, line, column) = "ERR {fault} at line {line} column {column}";
    }
    OutOfRange {
        OUT_OF_BOUNDS = "ERR index out of bounds";
        NO_SUCH_ELEMENT = "ERR array index out of range";
        beyond_precision(precision) = "ERR value out of range for {precision}";
    }
    Overflow {
        OVERFLOW = "ERR numeric overflow";
    }
    NotFinite {
        NOT_FINITE = "ERR result is not a number";
    }
    LimitExceeded {
        TOO_DEEP = "ERR recursion limit exceeded: a document has at most 128 levels";
        TOO_LARGE = "ERR a document has at most 256 MiB";
        ANSWER_TOO_LARGE = "ERR the answer exceeds 512 MiB";
        PATH_TOO_LONG = "ERR a path has at most 64 KiB";
        FILTER_TOO_DEEP = "ERR the filters of a path have at most 32 levels";
        TOO_MANY_METHODS = "ERR a path has at most 32 calls of methods";
        TOO_MANY_PATTERNS = "ERR a path has at most 16 regular expressions";
        TOO_MANY_MATCHES = "ERR the path selects more than 4194304 values";
        TOO_MUCH_WORK = "ERR the path visits the same values too often";
    }
    Damaged {
        DAMAGED = "ERR the stored JSON document is damaged";
        LATER_FORMAT = "ERR a later version has written this JSON document";
    }
    Unsupported {
        OLD_PAYLOAD =
            "ERR this payload is from RedisJSON 1; only those from version 2 on can be read";
    }
}
