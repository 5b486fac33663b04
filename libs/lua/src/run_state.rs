//! [`RunState`]: what the libraries keep during one run of a script.

use std::collections::BTreeMap;

use crate::ffi::Reference;
use crate::libraries::cjson;
use crate::{Answer, Function, Protocol};

/// Every run begins with a new state, so that no script can configure the next one.
#[derive(Default)]
pub(crate) struct RunState {
    /// The buffer of the requests that go to the host.
    pub(crate) request: Vec<u8>,
    /// Set by `redis.setresp`.
    pub(crate) protocol: Protocol,
    pub(crate) json: cjson::Settings,
    pub(crate) random: u64,
    /// The functions so far, while a library is loaded.
    pub(crate) registered: Option<BTreeMap<String, (Function, Reference)>>,
    pub(crate) registered_bytes: usize,
    /// The source and line of the error that ends the script.
    pub(crate) failed_at: Option<String>,
    /// The protocol of the answer, and its most bytes.
    pub(crate) answer_form: (Protocol, usize),
    /// The result of a script that has returned.
    pub(crate) answer: Option<Answer>,
    /// The script may have stopped or tuned the garbage collector.
    pub(crate) has_used_collector: bool,
}
