//! [`Site`]: a server as an operator runs it.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::pipelines::order;
use crate::support::{ChildServer, Client, Directory, Value, info_field, until};

/// A server that keeps its directory over restarts.
pub(crate) struct Site {
    pub(crate) process: Option<ChildServer>,
    pub(crate) directory: Directory,
    pub(crate) options: String,
}

#[expect(clippy::disallowed_methods, reason = "an operator's files")]
impl Site {
    pub(crate) fn new(options: &str) -> Self {
        Self::prepared(options, |_| {})
    }

    pub(crate) fn prepared(options: &str, prepare: impl FnOnce(&str)) -> Self {
        let directory = Directory::new();
        std::fs::create_dir_all(directory.path()).unwrap();
        prepare(&directory.path());
        let mut site = Self { process: None, directory, options: options.to_owned() };
        site.restart();
        site
    }

    /// Returns the directory of a new checkpoint.
    pub(crate) fn save(&self) -> String {
        order(&mut self.client(), "SAVE");
        format!("{}/checkpoint", self.directory.path())
    }

    /// Another server on a copy of a checkpoint.
    pub(crate) fn restored(checkpoint: &str, options: &str) -> Self {
        Self::prepared(options, |directory| {
            let mut copy = std::process::Command::new("cp");
            copy.args(["-a", checkpoint, &format!("{directory}/data")]);
            assert!(copy.status().unwrap().success());
        })
    }

    pub(crate) fn restart(&mut self) {
        self.process = None;
        let directory = self.directory.path();
        let usual = format!("--dir {directory} --engine hybridlog:./data --appendfsync always");
        let words = usual.split(' ').chain(self.options.split_whitespace());
        self.process = Some(ChildServer::start(&Vec::from_iter(words)));
    }

    pub(crate) fn port(&self) -> u16 {
        self.process.as_ref().unwrap().port
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(self.port())
    }

    pub(crate) fn info(&self, field: &str) -> String {
        info_field(&mut self.client(), field)
    }

    pub(crate) fn is_detached(&self) -> bool {
        self.info("detached") == "1"
    }

    pub(crate) fn follow(&self, primary: &Self) {
        order(&mut self.client(), &format!("REPLICAOF 127.0.0.1 {}", primary.port()));
        until("it follows", || self.info("master_link_status") == "up");
    }

    pub(crate) fn promote(&self) {
        order(&mut self.client(), "REPLICAOF NO ONE");
        until("it leads", || self.client().ask("DEL probe") == Value::Integer(0));
    }
}
