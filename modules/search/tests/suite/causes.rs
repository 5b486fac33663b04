//! A program can tell the refusals apart.

use ferrokit_module::{Cause, Result};
use ferrokit_search::{self as search, Definition, Field, Search, Source, cause_of};

use crate::case::{Case, INDEX};

#[track_caller]
fn assert_cause<T>(outcome: Result<T>, cause: Cause) {
    let refusal = outcome.map(drop).unwrap_err();
    assert_eq!(cause_of(&refusal), Some(cause), "{refusal}");
}

#[test]
fn each_mistake_has_its_cause() {
    let case = Case::indexing([Field::numeric("price")]);
    let create = |name: &str, fields: Vec<Field>| {
        let definition = Definition::new(Source::Hash, "", fields);
        case.run(async |db| search::create(db, name, definition).await)
    };
    assert_cause(create(INDEX, vec![Field::tag("color")]), Cause::IndexExists);
    assert_cause(create("other", Vec::new()), Cause::InvalidArgument);
    assert_cause(case.search(Search::new("@price:[1")), Cause::InvalidQuery);
    assert_cause(case.search(Search::new("@weight:[1 2]")), Cause::NoSuchField);
    assert_cause(case.search(Search::new("*").limit(0, 1 << 30)), Cause::LimitExceeded);
    assert_cause(case.run(async |db| search::remove_alias(db, "a").await), Cause::NoSuchAlias);
    case.run(async |db| search::drop_index(db, INDEX, false).await).unwrap();
    assert_cause(case.search(Search::new("*")), Cause::NoSuchIndex);
}
