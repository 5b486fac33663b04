//! The handle of a [JSON document](crate::json), blocking.

use ferrokit_engine::block_on;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{blocking, handles};
use crate::Result;
use crate::json::{Arithmetic, Condition, Kind, Number, Outcomes, Value};

handles!(json: Document);

impl Document<'_> {
    blocking! { crate::json::Document:
        get(path: &str) -> Option<Value>;
        select(path: &str) -> Vec<Value>;
        kinds(path: &str) -> Vec<Kind>;
        lengths(path: &str, kind: Kind) -> Outcomes<usize>;
        names(path: &str) -> Outcomes<Vec<String>>;
        position(path: &str, value: &str) -> Outcomes<Option<usize>>;
        set(path: &str, value: &str) -> bool;
        set_if(path: &str, value: &str, condition: Condition) -> bool;
        merge(path: &str, patch: &str) -> bool;
        remove(path: &str) -> usize;
        clear(path: &str) -> usize;
        incr_by(path: &str, delta: impl Into<Number> + Send) -> Outcomes<Number>;
        calculate(
            path: &str,
            arithmetic: Arithmetic,
            operand: impl Into<Number> + Send
        ) -> Outcomes<Number>;
        toggle(path: &str) -> Outcomes<bool>;
        append(path: &str, suffix: &str) -> Outcomes<usize>;
        push(path: &str, value: &str) -> Outcomes<usize>;
        insert(path: &str, index: i64, value: &str) -> Outcomes<usize>;
        pop(path: &str, index: i64) -> Outcomes<Option<Value>>;
        trim(path: &str, first: i64, last: i64) -> Outcomes<usize>;
        get_as<T: DeserializeOwned>(path: &str) -> Option<T>;
        select_as<T: DeserializeOwned>(path: &str) -> Vec<T>;
        set_from(path: &str, value: &(impl Serialize + ?Sized)) -> bool;
        set_if_from(path: &str, value: &(impl Serialize + ?Sized), condition: Condition) -> bool;
        merge_from(path: &str, patch: &(impl Serialize + ?Sized)) -> bool;
        push_from(path: &str, value: &(impl Serialize + ?Sized)) -> Outcomes<usize>;
        insert_from(path: &str, index: i64, value: &(impl Serialize + ?Sized)) -> Outcomes<usize>;
    }
}
