//! A program can tell the refusals apart.

use ferrokit_json::{DEPTH_MAX, cause_of};
use ferrokit_module::{Cause, Refusal, Result};

use crate::Case;

#[track_caller]
fn assert_cause<T>(outcome: Result<T>, cause: Cause) {
    let refusal = outcome.map(drop).unwrap_err();
    assert_eq!(cause_of(&refusal), Some(cause), "{refusal}");
}

#[test]
fn each_mistake_has_its_cause() {
    let case = Case::with(r#"{"list":[1]}"#);
    assert_cause(case.set("$", "{1"), Cause::InvalidJson);
    assert_cause(case.set("$", &"[".repeat(DEPTH_MAX + 2)), Cause::LimitExceeded);
    assert_cause(case.set("$.list[5]", "1"), Cause::OutOfRange);
    assert_cause(case.get(".absent"), Cause::NoSuchPath);
    assert_cause(case.get("$[ at line 1 column 1"), Cause::InvalidPath);
    case.delete("$");
    assert_cause(case.set("$.list", "1"), Cause::NoSuchKey);
    assert_eq!(cause_of(&Refusal::WRONG_TYPE), None);
}
