//! Pipelines on one server. Failovers and clusters are tested in those modules, and
//! `scripts/pipelines` tests Kafka, TLS and kills.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod backlogs;
mod definitions;
mod feeds;
mod functions;
pub(crate) mod receiver;
mod streams;
mod webhooks;
mod whole;

use crate::support::{Client, Value, request, until};

/// Sends words, and expects no error.
#[track_caller]
pub(crate) fn order(client: &mut Client, words: &str) {
    let reply = client.ask(words);
    assert!(!matches!(reply, Value::Error(_)), "{words}: {reply:?}");
}

#[track_caller]
pub(crate) fn expect_error(reply: Value, part: &str) {
    assert!(matches!(&reply, Value::Error(text) if text.contains(part)), "{reply:?}, not {part}");
}

/// Sends words, and then a function, which may have spaces.
fn with_function(client: &mut Client, words: &str, function: &str) -> Value {
    client.send(&request(&Vec::from_iter(words.split(' ').chain(["FUNCTION", function]))));
    client.read_value()
}

/// A property of the pipeline `p`, as a text. It is empty if the pipeline lacks it.
pub(crate) fn property(client: &mut Client, name: &str) -> String {
    let info = client.ask("PIPELINE.INFO p");
    match info.array().chunks(2).find(|pair| pair[0].text() == name).map(|pair| &pair[1]) {
        Some(Value::Integer(number)) => number.to_string(),
        Some(text) => text.text().to_owned(),
        None => String::new(),
    }
}

#[track_caller]
pub(crate) fn await_property(client: &mut Client, name: &str, value: &str) {
    until(&format!("{name} is {value}"), || property(client, name) == value);
}

#[track_caller]
pub(crate) fn await_error(client: &mut Client, part: &str) {
    until(&format!("the error has {part}"), || property(client, "error").contains(part));
}

/// Adds an entry `n number` for each number, with that number as its id.
pub(crate) fn add(client: &mut Client, key: &str, numbers: impl IntoIterator<Item = u32>) {
    numbers
        .into_iter()
        .for_each(|number| order(client, &format!("XADD {key} {number} n {number}")));
}

/// The entries of a stream, each as its names and values with spaces between.
pub(crate) fn entries(client: &mut Client, key: &str) -> Vec<String> {
    let words =
        |entry: &Value| Vec::from_iter(entry.array()[1].array().iter().map(Value::text)).join(" ");
    client.ask(&format!("XRANGE {key} - +")).array().iter().map(words).collect()
}

/// What [`entries`] gives for those of [`add`].
pub(crate) fn numbered(numbers: impl IntoIterator<Item = u32>) -> Vec<String> {
    numbers.into_iter().map(|number| format!("n {number}")).collect()
}

/// Waits until the pipeline `p` has no lag, and returns the entries of a stream.
#[track_caller]
pub(crate) fn drained(client: &mut Client, key: &str) -> Vec<String> {
    await_property(client, "lag", "0");
    entries(client, key)
}
