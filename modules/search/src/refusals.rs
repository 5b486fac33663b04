//! The refusals of this module, by their cause. Clients match parts of their texts.

use std::io;

use ferrokit_module::Refusal;
use ferrokit_module::failure::Error;

const SHOWN_BYTES_MAX: usize = 128;

ferrokit_module::refusals! {
    NoSuchIndex {
        unknown_index(name) = "Unknown index name: {name}: no such index";
        NO_INDEX_FOR_ALIAS = "Unknown index name (or name is an alias itself)";
    }
    IndexExists {
        INDEX_EXISTS = "Index already exists";
        ALIAS_IS_INDEX = "Alias conflicts with an existing index name";
    }
    IndexLoading {
        INCOMPLETE =
            "LOADING the index is being compared with the data: see FT.INFO, and try again";
    }
    NoSuchAlias {
        NO_SUCH_ALIAS = "Alias does not exist";
    }
    AliasExists {
        ALIAS_EXISTS = "Alias already exists";
    }
    NoSuchCursor {
        NO_SUCH_CURSOR = "Cursor not found";
    }
    NoSuchField {
        NO_SUCH_FIELD = "No such field";
        unknown_field(name) = "Unknown field near {name}";
        not_in_schema(name) = "Property `{name}` not loaded nor in schema";
        not_in_pipeline(name) = "Property `{name}` not loaded nor in pipeline";
    }
    DimensionMismatch {
        other_dimensions(made, wanted) =
            "ERR the model makes vectors of {made} dimensions, but the field has DIM {wanted}";
        wrong_vector_size(given, expected) =
            "Error parsing vector similarity query: query vector blob size ({given}) does not match index's expected size ({expected}).";
    }
    EmbedderFailed {
        not_embedded(model, why) = "ERR the model {model} has made no vector: {why}";
        unknown_embedder(name) = "ERR search-embedders does not declare the embedder `{name}`";
        other_model(wanted, found) =
            "ERR the field has vectors of the model {wanted}, but its embedder has the model {found}";
        VECTOR_NOT_KEPT = "ERR the document or the field cannot keep the vector";
    }
    Timeout {
        TIMEOUT = "Timeout limit was reached";
    }
    LimitExceeded {
        too_many_texts(max) = "ERR a query may have {max} texts in place of vectors";
        TOO_LARGE = "ERR the query needs more than half of search-max-memory";
        long_suggestion(max) = "ERR a suggestion may have {max} bytes";
        too_many_checked_words(max) = "ERR a spell check may have {max} words";
        too_many_fields(max) = "Schema is limited to {max} fields";
        too_many_step_properties(max) = "ERR a step may name {max} properties";
        too_many_steps(max) = "ERR an aggregation may have {max} steps";
        TOO_MANY_ROWS = "ERR the aggregation holds more rows than search-max-aggregate-results";
        TOO_MANY_CURSORS = "Too many cursors allocated: read or delete some";
        too_many_groups(max) = "ERR a row may belong to {max} groups";
        SAMPLE_TOO_LARGE = "Sample size too large";
        TOO_MANY_TAG_VALUES = "ERR the field has more tags than search-max-search-results";
        long_group_name(name) = "ERR the name of the group `{name}` is too long";
        too_many_results(max) = "LIMIT exceeds maximum of {max}";
        too_many_properties(max) = "ERR a query may load {max} properties";
        long_row(max) = "ERR the properties of a row may have {max} bytes";
        too_many_conditions(max) = "ERR a query may have {max} conditions on fields";
        too_many_tags(max) = "ERR a query may have {max} tags and keys";
        LONG_PARAMETERS = "ERR the parameters are too long for how often they are used";
        long_format(max) = "The result of format may have {max} bytes";
        long_list(max) = "Syntax error: a list may have {max} tags";
        long_query(max) = "Syntax error: a query may have {max} bytes";
        deep_query(max) = "Syntax error: a query may have {max} levels";
        too_many_operands(max) = "Syntax error: a query may have {max} operands";
        long_expression(max) = "Syntax error: an expression may have {max} bytes";
        DEEP_EXPRESSION = "Syntax error: the expression has too many levels";
        COMPLEX_TEXT_QUERY = "ERR the text query is too complex";
    }
    InvalidQuery {
        query_syntax(offset, near) = "Syntax error at offset {offset} near {near}";
        expression_syntax(offset, near) = "Syntax error at offset {offset} near '{near}'";
        wrong_field_kind(kind, name) = "Syntax error: Expected a {kind} field near {name}";
        negative_radius(radius) = "Syntax error: negative radius ({radius}) given in a range query";
        invalid_attribute_value(value, name) = "Syntax error: invalid value ({value}) for `{name}`";
        not_a_vector_field(name) = "Expected a VECTOR field near {name}";
        MISPLACED_VECTOR = "Vector expressions are not allowed in SEARCH or FILTER of FT.HYBRID";
        NOT_PHONETIC = "field does not support phonetics";
        NOT_A_TAG_FIELD = "Not a tag field";
        property_exists(name) = "Property `{name}` already exists in schema";
        invalid_vector(why) = "Error parsing vector similarity query: {why}";
        missing_not_indexed(name) =
            "'ismissing' requires field '{name}' to be defined with 'INDEXMISSING'";
        EMPTY_NOT_INDEXED =
            "Use `INDEXEMPTY` in field creation in order to index and query for empty strings";
        OFFSETS_NOT_INDEXED =
            "Cannot use highlight/summarize because NOOFSETS was specified at index level";
        no_such_parameter(name) = "No such parameter `{name}`";
        duplicate_parameter(name) = "Duplicate parameter `{name}`";
        invalid_numeric_parameter(value) = "Invalid numeric value ({value}) for a parameter";
        invalid_vector_attribute(name) = "Invalid attribute {name} of a vector query";
        invalid_attribute(name) = "Invalid attribute {name}";
        invalid_unit(unit) = "Invalid GeoFilter unit `{unit}`";
        INVALID_RADIUS = "Invalid GeoFilter radius";
        INVALID_POSITION = "Invalid GeoFilter lat/lon";
        no_such_scorer(name) = "No such scorer {name}";
        unknown_symbol(name) = "Unknown symbol '{name}'";
        unknown_function(name) = "Unknown function name '{name}'";
        wrong_function_arity(name) = "Wrong number of arguments for the function '{name}'";
        TOO_FEW_FORMAT_ARGUMENTS = "Not enough arguments for format";
        UNKNOWN_FORMAT = "Unknown format specifier passed";
        not_a_number(value) = "Could not convert value `{value}` to a number";
    }
    InvalidArgument {
        NO_FIELDS = "Fields arguments are missing";
        duplicate_field(name) = "Duplicate field in schema - {name}";
        colliding_fields(embedded, other) =
            "ERR the embedded field `{embedded}` would write where the field `{other}` has other values";
        EMPTY_QUERY_TEXT = "ERR the text in place of a vector is empty";
        TEXT_IN_TRANSACTION =
            "ERR a transaction or a script cannot wait for an embedder; give a vector, not a text";
        invalid_field(name, fault) = "Field `{name}` has {fault}";
        invalid_prefixes(max) = "An index has between 1 and {max} prefixes";
        invalid_language(name) = "Invalid language `{name}`";
        INVALID_SCORE = "Invalid score: it lies between 0 and 1";
        INVALID_COMPRESSION = "SQ8 compression is supported only for FLOAT32 and FLOAT16";
        invalid_vector_options(why) = "Bad arguments for vector similarity: {why}";
        INVALID_WEIGHT = "ERR invalid score";
        NO_COLLECTED_FIELDS = "Bad arguments for COLLECT: FIELDS must name a property, or `*`";
        no_such_dictionary(name) = "Dict does not exist: {name}";
        out_of_range(option) = "Bad arguments for {option}: out of range";
        INVALID_QUANTILE = "Percentage must be between 0.0 and 1.0";
        OFFSET_WITHOUT_COUNT = "The `offset` of the LIMIT must be 0 when `num` is 0";
        INVALID_DIALECT = "DIALECT requires a non negative integer >=1 and <= 4";
    }
    Damaged {
        DAMAGED = "ERR the data of an index is damaged";
        later_definition(name) = "ERR a newer version has defined the index {name}";
    }
    Unsupported {
        OTHER_DATABASE = "Cannot create index on db != 0";
        NOT_FOLLOWED = "ERR an engine with a data_limit cannot have indexes: use maxmemory";
        NO_GEOSHAPE =
            "ERR GEOSHAPE is not supported; for points, use a GEO field and query it by a radius";
        NO_VAMANA =
            "ERR SVS-VAMANA is not supported; use HNSW, with COMPRESSION SQ8 if memory is scarce";
        unsupported(what) = "ERR {what} is not supported";
    }
}

/// Makes a refusal without a cause, such as one about the words of a request.
macro_rules! refusal {
    ($($arguments:tt)*) => { ferrokit_module::Refusal::Text(format!($($arguments)*).into()) };
}
pub(crate) use refusal;

/// The start of a client's bytes, for an error.
pub(crate) fn shown(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES_MAX)]).into_owned()
}

/// Clients look for either wording.
pub(crate) fn no_such_index(name: &str) -> Refusal {
    unknown_index(shown(name))
}

pub(crate) fn of_io(error: io::Error) -> Refusal {
    Error::io("search", error).into()
}
