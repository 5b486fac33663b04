//! [`World`]: a server with one worker, on which rows are measured.

use std::collections::BTreeSet;

use super::Footprint;
use super::connection::{Connection, Requests};
use super::row::{Row, Section, expand};
use crate::support::{ChildServer, Directory, until};

/// The figures of turns need the latency monitor.
const OPTIONS: &str = "--workers 1 --latency-monitor-threshold 100000 --dir {dir}";
/// What a misused command gets.
const SENSELESS_ARGUMENTS: &[&str] = &[" `long:a`", " `long:a` `long:a`", "`many: a#`"];
/// The database that has each key as it was made.
const ORIGINALS: usize = 9;
/// A limit that no row reaches.
const AMPLE_BYTES: u64 = 2 << 30;
/// `(module (memory 1) (func (export "grow") (drop (memory.grow (i32.const 48)))))`
const GROWING_GUEST: &[u8] =
    b"#!wasm name=guest\n\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\
    \x05\x03\x01\0\x01\x07\x08\x01\x04grow\0\0\x0a\x09\x01\x07\0\x41\x30\x40\0\x1a\x0b";

pub(super) struct World {
    server: ChildServer,
    /// It is started when a row names its port.
    peer: Option<ChildServer>,
    _directory: Directory,
    client: Connection,
    originals: BTreeSet<&'static str>,
    /// The keys that are as their originals.
    restored: BTreeSet<&'static str>,
}

impl World {
    pub(super) fn of(section: &Section) -> Self {
        let directory = Directory::new();
        #[expect(clippy::disallowed_methods, reason = "the directory of another process")]
        std::fs::create_dir_all(directory.path()).unwrap();
        let options = format!("{OPTIONS} {}", section.options).replace("{dir}", &directory.path());
        let server = ChildServer::start(&Vec::from_iter(options.split(' ')));
        let mut world = Self {
            client: Connection::to(server.port),
            server,
            peer: None,
            _directory: directory,
            originals: BTreeSet::new(),
            restored: BTreeSet::new(),
        };
        let preparation = world.requests_of(section.preparation);
        until("the server is prepared", || world.client.run(&preparation).is_ok());
        world
    }

    pub(super) fn command_names(&self) -> BTreeSet<String> {
        let names = self.server.client().ask("COMMAND LIST");
        names.array().iter().map(|name| name.text().to_lowercase()).collect()
    }

    pub(super) fn measure(&mut self, row: Row) -> Footprint {
        let (footprint, error) = self.run(row, AMPLE_BYTES);
        assert_eq!(error.is_some(), row.has_note("refused"), "{}: {error:?}", row.text);
        footprint
    }

    /// Runs a row with so much memory for requests. Also returns its error.
    pub(super) fn run(&mut self, row: Row, limit_bytes: u64) -> (Footprint, Option<String>) {
        row.keys().for_each(|(key, requests)| self.restore(key, requests));
        self.ask("DEL new");
        let changes = self.info().field("rdb_changes_since_last_save");
        // A row may change the state of its connection.
        let mut connection = Connection::to(self.server.port);
        let preparation = self.requests_of(row.preparation);
        connection.run(&preparation).unwrap_or_else(|error| panic!("{}: {error}", row.text));
        let requests = self.requests_of(row.requests);
        // What the server still frees of earlier requests would hide as much of this one's memory.
        until("the server rests", || self.server.is_asleep());
        self.ask(&format!("CONFIG SET request-max-memory {limit_bytes}"));
        let before = self.info();
        self.ask("CONFIG RESETSTAT");
        let mut error = None;
        if row.has_note("misused") {
            self.misuse(row);
        } else if row.has_note("pushes") {
            connection.run_to_end(&requests);
        } else {
            error = connection.run(&requests).err();
        }
        let after = self.info();
        self.ask(&format!("CONFIG SET request-max-memory {AMPLE_BYTES}"));
        if after.field("rdb_changes_since_last_save") != changes {
            row.keys().for_each(|(key, _)| _ = self.restored.remove(key));
        }
        if row.requests == "FLUSHALL" {
            self.originals.clear();
            self.restored.clear();
        }
        let growth = |name, level| after.field(name).saturating_sub(before.field(level));
        let footprint = Footprint {
            peak_bytes: growth("allocator_allocated_peak", "allocator_allocated"),
            kept_bytes: growth("allocator_allocated", "allocator_allocated"),
            reserved_bytes: growth("mem_requests_peak", "mem_requests"),
            work_micros: after.field("total_turn_cpu_usec"),
            longest_turn_micros: after.field("longest_turn_cpu_usec"),
        };
        (footprint, error)
    }

    fn misuse(&mut self, row: Row) {
        for arguments in SENSELESS_ARGUMENTS.iter().map(|template| expand(template)) {
            for command in row.requests.split(" ; ") {
                let mut requests = Requests::default();
                requests
                    .push(&Vec::from_iter(command.split(' ').chain(arguments.split_whitespace())));
                Connection::to(self.server.port).run_to_end(&requests);
            }
        }
    }

    /// Has the keys of a row made again. Their tables then get other seeds, and so other pages.
    pub(super) fn forget_keys(&mut self, row: Row) {
        for (key, _) in row.keys().filter(|(key, _)| !key.ends_with('@')) {
            self.ask(&format!("SELECT {ORIGINALS} ; DEL {key} ; SELECT 0"));
            self.originals.remove(key);
            self.restored.remove(key);
        }
    }

    /// A name that ends with `@` is no key. Its requests run once, and may choose their database.
    fn restore(&mut self, key: &'static str, requests: &str) {
        if self.originals.insert(key) {
            let database = if key.ends_with('@') { 0 } else { ORIGINALS };
            self.ask(&format!("SELECT {database} ; {requests} ; SELECT 0"));
        }
        if !key.ends_with('@') && self.restored.insert(key) {
            self.ask(&format!("SELECT {ORIGINALS} ; COPY {key} {key} DB 0 REPLACE ; SELECT 0"));
        }
    }

    #[track_caller]
    fn ask(&mut self, template: &str) -> Vec<u8> {
        let requests = self.requests_of(template);
        self.client.run(&requests).unwrap_or_else(|error| panic!("{template}: {error}"))
    }

    fn info(&mut self) -> Info {
        Info(String::from_utf8(self.ask("INFO memory persistence stats")).unwrap())
    }

    fn requests_of(&mut self, template: &str) -> Requests {
        let mut requests = Requests::default();
        for text in expand(template).split(" ; ").filter(|text| !text.is_empty()) {
            requests.push(&Vec::from_iter(text.split(' ').filter_map(|word| self.word(word))));
        }
        requests
    }

    fn word(&mut self, word: &str) -> Option<Vec<u8>> {
        match word {
            "" => None,
            "{wasm}" => Some(GROWING_GUEST.into()),
            "{peer}" => {
                let start = || ChildServer::start(&["--workers", "1", "--engine", "memory:"]);
                Some(self.peer.get_or_insert_with(start).port.to_string().into())
            }
            _ if word.starts_with('!') => Some(self.ask(&word[1..].replace(':', " "))),
            _ if word.contains('~') => Some(word.replace('~', " ").replace('¶', "\n").into()),
            _ => Some(word.into()),
        }
    }
}

struct Info(String);

impl Info {
    fn field(&self, name: &str) -> u64 {
        let value = self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.unwrap_or_else(|| panic!("INFO lacks {name}")).parse().unwrap()
    }
}
