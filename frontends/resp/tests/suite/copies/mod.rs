//! Copies of a store, and what they do with all features: docs/copies.md.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

#[cfg(feature = "search")]
mod contents;
mod deployment;
mod detaching;
#[cfg(all(feature = "graph", feature = "json", feature = "search", feature = "timeseries"))]
mod pairs;
mod random_mistakes;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use crate::pipelines::order;
use crate::pipelines::receiver::Receiver;
use crate::site::Site;

fn with_sink(receiver: &Receiver) -> String {
    format!("--pipeline-sinks {}", receiver.declaration(""))
}

/// The fields of the messages, by their ids.
fn messages(receiver: &Receiver) -> Vec<(String, serde_json::Value)> {
    let state = receiver.state();
    let all = state.requests.iter().flat_map(|request| &request.messages);
    all.map(|it| (it["id"].as_str().unwrap().to_owned(), it["fields"].clone())).collect()
}

/// The strings that a consumer has, which drops a message whose id it has seen.
fn mirrored_values(receiver: &Receiver) -> BTreeMap<String, String> {
    let mut seen = BTreeSet::new();
    let mut values = BTreeMap::new();
    for (_, fields) in messages(receiver).into_iter().filter(|(id, _)| seen.insert(id.clone())) {
        let text = |name: &str| fields[name].as_str().unwrap_or_default().to_owned();
        match text("op").as_str() {
            "t" => values.clear(),
            "d" => _ = values.remove(&text("key")),
            "m" => {}
            _ => _ = values.insert(text("key"), text("after")),
        }
    }
    values
}

fn mirrored(receiver: &Receiver) -> Vec<String> {
    mirrored_values(receiver).into_keys().collect()
}

fn mirror(site: &Site) {
    order(&mut site.client(), "CDC.CREATE feed PREFIX k SNAPSHOT");
    order(&mut site.client(), "PIPELINE.CREATE p FROM feed TO SINK hook");
}
