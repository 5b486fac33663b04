//! [`Client`]: writes to keys of its own, and compares every answer with its model.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Result;
use std::sync::atomic::Ordering;

use crate::model::{Entry, Expiry, Moment, allows};
use crate::wire::{Connection, Reply};
use crate::{Random, ServerClock, World};

const PLAIN_KEYS: u64 = 6000;
const OTHER_KEYS: u64 = 100;
const PIPELINE: u64 = 16;
const APPENDED_BYTES_MAX: usize = 4096;

type Model = BTreeMap<String, Entry>;

/// A request, and what it makes of its keys.
struct Command {
    words: Vec<String>,
    /// The reply that says that it took effect.
    reply: Reply,
    after: Vec<(String, Option<Entry>)>,
    /// It only frees space: the reserve has room for it on a full device.
    frees: bool,
}

pub(crate) struct Client<'w> {
    world: &'w World,
    name: String,
    random: Random,
    connection: Option<Connection>,
    /// What its keys hold, but for those of `unresolved`.
    model: Model,
    /// Commands that were refused, or whose replies were lost: each took effect whole or not at all.
    unresolved: Vec<Command>,
    /// Entries that were answered as expired. Their removal is durable only with the next durable
    /// write, so a crash before it may bring them back.
    removed: Model,
    /// The log of this server process may have had no room for removals.
    was_starved: bool,
    written: u64,
}

impl<'w> Client<'w> {
    pub(crate) fn new(world: &'w World, number: u64, seed: u64) -> Self {
        Self {
            world,
            name: format!("client{number}"),
            random: Random(seed),
            connection: None,
            model: Model::new(),
            unresolved: Vec::new(),
            removed: Model::new(),
            was_starved: false,
            written: 0,
        }
    }

    /// Writes until the world is over; how many writes were acknowledged.
    pub(crate) fn run(mut self) -> u64 {
        while !self.world.is_over.load(Ordering::SeqCst) {
            if self.take_turn().is_err() {
                self.note_crash();
            }
        }
        while self.check_listing().is_err() {
            self.note_crash();
        }
        self.written
    }

    fn note_crash(&mut self) {
        self.connection = None;
        self.was_starved = false;
        for (key, entry) in std::mem::take(&mut self.removed) {
            self.model.entry(key).or_insert(entry);
        }
    }

    fn take_turn(&mut self) -> Result<()> {
        self.was_starved |= self.world.is_starved.load(Ordering::SeqCst);
        if self.connection.is_none() {
            match self.world.connect() {
                Ok(connection) => self.connection = Some(connection),
                Err(error) => {
                    self.world.sleep_ms(20);
                    return Err(error);
                }
            }
            self.resolve()?;
            self.check_keys(self.model.keys().cloned().collect())?;
        }
        self.resolve()?;
        match self.random.below(8) {
            0 | 1 => {
                let keys = (0..=self.random.below(PIPELINE)).map(|_| self.plain_key()).collect();
                self.check_keys(keys)
            }
            2 => self.take_lease(),
            _ => self.write(),
        }
    }

    fn key(&mut self, kind: &str, bound: u64) -> String {
        format!("{}:{kind}:{}", self.name, self.random.below(bound))
    }

    fn plain_key(&mut self) -> String {
        self.key("plain", PLAIN_KEYS)
    }

    fn new_value(&mut self) -> String {
        let bound = if self.random.below(8) == 0 { 20_000 } else { 500 };
        let len = self.random.below(bound);
        format!("{}-{}", self.random.next(), "x".repeat(usize::try_from(len).unwrap()))
    }

    // ------------------------------------------------------------------ commands

    fn command(&mut self) -> Command {
        let ok = || Reply::Text("OK".to_owned());
        let words = |words: &[&str]| words.iter().map(|&it| it.to_owned()).collect::<Vec<_>>();
        match self.random.below(10) {
            0 => {
                let key = self.key("counter", OTHER_KEYS);
                let count = 1 + self.value_of(&key).parse::<i64>().unwrap_or(0);
                let after = Some(Entry::plain(count.to_string()));
                let reply = Reply::Integer(count);
                Command {
                    words: words(&["INCR", &key]),
                    reply,
                    after: vec![(key, after)],
                    frees: false,
                }
            }
            1 => {
                let key = self.key("appended", OTHER_KEYS);
                let added = format!("{};", self.random.below(1000));
                let value = format!("{}{added}", self.value_of(&key));
                if value.len() > APPENDED_BYTES_MAX {
                    return delete(self.model.contains_key(&key), key);
                }
                let reply = Reply::Integer(i64::try_from(value.len()).unwrap());
                let after = vec![(key.clone(), Some(Entry::plain(value)))];
                Command { words: words(&["APPEND", &key, &added]), reply, after, frees: false }
            }
            2 => {
                // Two keys that only ever change together.
                let first = self.key("pair", OTHER_KEYS);
                let second = format!("{first}:twin");
                let value = self.new_value();
                let request = words(&["MSET", &first, &value, &second, &value]);
                let entry = Some(Entry::plain(value));
                let after = vec![(first, entry.clone()), (second, entry)];
                Command { words: request, reply: ok(), after, frees: false }
            }
            3 => {
                let key = self.plain_key();
                delete(self.model.contains_key(&key), key)
            }
            _ => {
                let key = self.plain_key();
                let value = self.new_value();
                let request = words(&["SET", &key, &value]);
                let after = vec![(key, Some(Entry::plain(value)))];
                Command { words: request, reply: ok(), after, frees: false }
            }
        }
    }

    fn value_of(&self, key: &str) -> &str {
        self.model.get(key).map_or("", |entry| &entry.value)
    }

    /// Sends a pipeline of writes to different keys. What only frees space is sent apart from what
    /// needs some: a full device has the whole pipeline refused.
    fn write(&mut self) -> Result<()> {
        let mut commands: Vec<Command> = Vec::new();
        let mut taken = BTreeSet::new();
        for _ in 0..=self.random.below(PIPELINE) {
            let command = self.command();
            let is_alike = commands.first().is_none_or(|first| first.frees == command.frees);
            if is_alike && command.after.iter().all(|(key, _)| taken.insert(key.clone())) {
                commands.push(command);
            }
        }
        let frees = commands.iter().all(|command| command.frees);
        let excuse = if frees { &self.world.is_starved } else { &self.world.is_full };
        let may_refuse = excuse.load(Ordering::SeqCst);
        let connection = self.connection.as_mut().unwrap();
        let requests: Vec<_> = commands.iter().map(|command| command.words.clone()).collect();
        let mut outcome = connection.send(&requests);
        for command in commands {
            let reply = match outcome {
                Ok(()) => connection.receive(),
                Err(_) => Err(std::io::ErrorKind::BrokenPipe.into()),
            };
            match reply {
                Ok(Reply::Refused(why)) => {
                    let may_refuse = may_refuse || excuse.load(Ordering::SeqCst);
                    assert!(may_refuse, "{:.2?}: {why}", command.words);
                    self.unresolved.push(command);
                }
                Ok(reply) => {
                    assert_eq!(reply, command.reply, "{:.2?}", command.words);
                    self.written += 1;
                    if !frees && !self.was_starved {
                        self.removed.clear();
                    }
                    apply(&mut self.model, command.after);
                }
                Err(error) => {
                    self.unresolved.push(command);
                    outcome = Err(error);
                }
            }
        }
        outcome
    }

    /// SET NX with an expiry: a lock that is given to no other client before its time is over.
    fn take_lease(&mut self) -> Result<()> {
        let key = self.key("lease", OTHER_KEYS);
        let value = self.random.next().to_string();
        let lasts_ms = [300, 3000, 600_000][self.random.below(3) as usize];
        let lasts = lasts_ms.to_string();
        let may_refuse = self.world.is_full.load(Ordering::SeqCst);
        let clock = self.world.clock.read().unwrap();
        let from_ms = self.world.now_ms() + clock.ahead_ms;
        let connection = self.connection.as_mut().unwrap();
        let reply = connection.ask(&["SET", &key, &value, "NX", "PX", &lasts]);
        let now = self.moment(&clock, from_ms);
        let held = self.model.get(&key);
        let expiry = Expiry {
            at_ms: from_ms + lasts_ms..=now.until_ms + lasts_ms,
            jumps: clock.peaks_ms.len(),
        };
        let after = Entry { value, expiry: Some(expiry) };
        match reply {
            Ok(Reply::Null) => {
                let may_be_held = held.is_some_and(|it| it.may_be_present(&now));
                assert!(may_be_held, "{key} is free, and not given: {held:?} {now:?}");
            }
            Ok(Reply::Text(_)) => {
                let may_be_free = held.is_none_or(|it| it.may_be_absent(&now));
                assert!(may_be_free, "{key} is given twice: {held:?} {now:?}");
                self.model.insert(key, after);
                self.written += 1;
            }
            reply => {
                if let Ok(why) = &reply {
                    let may_refuse = may_refuse || self.world.is_full.load(Ordering::SeqCst);
                    assert!(may_refuse, "SET {key} NX: {why:?}");
                }
                let after = vec![(key, Some(after))];
                let words = Vec::new();
                let reply_if_done = Reply::Null;
                self.unresolved.push(Command { words, reply: reply_if_done, after, frees: false });
                reply?;
            }
        }
        Ok(())
    }

    // ------------------------------------------------------------------ checks

    fn moment<'c>(&self, clock: &'c ServerClock, from_ms: i64) -> Moment<'c> {
        let until_ms = self.world.now_ms() + clock.ahead_ms;
        Moment { from_ms, until_ms, peaks_ms: &clock.peaks_ms }
    }

    /// Reads what commands without an answer have left: all of each, or nothing.
    fn resolve(&mut self) -> Result<()> {
        while let Some(command) = self.unresolved.last() {
            let keys: Vec<_> = command.after.iter().map(|(key, _)| key.clone()).collect();
            let clock = self.world.clock.read().unwrap();
            let from_ms = self.world.now_ms() + clock.ahead_ms;
            let seen = read(self.connection.as_mut().unwrap(), &keys)?;
            let now = self.moment(&clock, from_ms);
            let fits =
                |entry: Option<&Entry>, seen: &Option<String>| allows(entry, seen.as_deref(), &now);
            let happened =
                command.after.iter().zip(&seen).all(|((_, it), seen)| fits(it.as_ref(), seen));
            let did_not = keys.iter().zip(&seen).all(|(key, seen)| fits(self.model.get(key), seen));
            assert!(
                happened || did_not,
                "after {:.3?} without an answer {keys:?} hold {seen:.40?}",
                command.words
            );
            let Some(command) = self.unresolved.pop() else { break };
            if happened {
                apply(&mut self.model, command.after);
            }
            self.forget_absent(&keys, &seen);
        }
        Ok(())
    }

    /// What was answered as absent must stay so.
    fn forget_absent(&mut self, keys: &[String], seen: &[Option<String>]) {
        for (key, _) in keys.iter().zip(seen).filter(|(_, seen)| seen.is_none()) {
            self.removed.extend(self.model.remove_entry(key));
        }
    }

    fn check_keys(&mut self, keys: Vec<String>) -> Result<()> {
        let clock = self.world.clock.read().unwrap();
        for keys in keys.chunks(256) {
            let from_ms = self.world.now_ms() + clock.ahead_ms;
            let seen = read(self.connection.as_mut().unwrap(), keys)?;
            let now = self.moment(&clock, from_ms);
            for (key, seen) in keys.iter().zip(&seen) {
                let entry = self.model.get(key);
                assert!(
                    allows(entry, seen.as_deref(), &now),
                    "{key} holds {seen:.40?} and not {entry:.40?}; {now:?}"
                );
            }
            self.forget_absent(keys, &seen);
        }
        Ok(())
    }

    /// Every key is listed, and none that is not there.
    fn check_listing(&mut self) -> Result<()> {
        if self.connection.is_none() {
            self.connection = Some(self.world.connect()?);
        }
        self.resolve()?;
        self.check_keys(self.model.keys().cloned().collect())?;
        let pattern = format!("{}:*", self.name);
        let mut cursor = "0".to_owned();
        let mut listed = BTreeSet::new();
        loop {
            let connection = self.connection.as_mut().unwrap();
            let reply = connection.ask(&["SCAN", &cursor, "MATCH", &pattern, "COUNT", "1000"])?;
            let Reply::Array(parts) = &reply else { panic!("SCAN: {reply:?}") };
            let [Reply::Text(next), Reply::Array(keys)] = &parts[..] else { panic!("{parts:?}") };
            for key in keys {
                let Reply::Text(key) = key else { panic!("{key:?}") };
                assert!(self.model.contains_key(key), "{key} is listed, and was never there");
                listed.insert(key.clone());
            }
            cursor.clone_from(next);
            if cursor == "0" {
                break;
            }
        }
        let missing =
            self.model.iter().find(|(key, it)| it.expiry.is_none() && !listed.contains(*key));
        assert!(missing.is_none(), "{missing:.40?} is not listed");
        Ok(())
    }
}

fn delete(is_present: bool, key: String) -> Command {
    let words = vec!["DEL".to_owned(), key.clone()];
    let reply = Reply::Integer(i64::from(is_present));
    Command { words, reply, after: vec![(key, None)], frees: true }
}

fn apply(model: &mut Model, after: Vec<(String, Option<Entry>)>) {
    for (key, entry) in after {
        match entry {
            Some(entry) => model.insert(key, entry),
            None => model.remove(&key),
        };
    }
}

/// The values of keys. Reads are never refused, not even on a full device.
fn read(connection: &mut Connection, keys: &[String]) -> Result<Vec<Option<String>>> {
    let requests: Vec<_> = keys.iter().map(|key| vec!["GET", key]).collect();
    connection.send(&requests)?;
    keys.iter()
        .map(|key| match connection.receive()? {
            Reply::Null => Ok(None),
            Reply::Text(value) => Ok(Some(value)),
            reply => panic!("GET {key}: {reply:?}"),
        })
        .collect()
}
