//! [`Pair`]: the two servers, which usually get the same requests; and [`Difference`].

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use ferrokit_engine::{Clock, Result};

use super::peer::{Peer, Value};

/// How a key or a library differs.
#[derive(Clone)]
pub(super) struct Difference {
    what: String,
    /// Stands for what the first server has answered.
    seen: u64,
    keeps_changing: bool,
}

impl Difference {
    pub(crate) fn new(what: impl Into<String>, first_answer: &impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        first_answer.hash(&mut hasher);
        Self { what: what.into(), seen: hasher.finish(), keeps_changing: false }
    }

    /// `None` if the two are equal.
    pub(super) fn between<T: Hash + Eq>(what: &str, [first, second]: [T; 2]) -> Option<Self> {
        (first != second).then(|| Self::new(what, &first))
    }

    /// The first of some fields in which two descriptions differ. A server that is too old for a
    /// field, or does not know its value, answers with nothing.
    pub(super) fn in_fields(names: &[&str], described: [&Value; 2], owner: &str) -> Option<Self> {
        names.iter().find_map(|name| {
            let values = described.map(|it| it.field(name));
            if values.contains(&&Value::Null) {
                return None;
            }
            Self::between(&format!("{name} of {owner} differs"), values)
        })
    }

    /// This difference, found after an earlier one of the same key.
    pub(super) fn after(self, earlier: &Self) -> Self {
        Self { keeps_changing: earlier.keeps_changing || self.seen != earlier.seen, ..self }
    }
}

impl Display for Difference {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let remark = if self.keeps_changing { " (it is being written)" } else { "" };
        write!(out, "{}{remark}", self.what)
    }
}

pub(super) struct Pair<'c> {
    pub(super) peers: [Peer; 2],
    clock: &'c dyn Clock,
    tolerance_millis: u64,
    /// Whether each server has HPTTL.
    pub(super) knows_field_expiries: [bool; 2],
    /// One of the two is Redis or Valkey, or is to be treated so.
    pub(super) has_redis: bool,
    /// The first group that differs only in what Redis does not replicate.
    pub(super) tolerated: Option<String>,
    /// When the last requests were about to be sent.
    asked_at: Duration,
}

impl<'c> Pair<'c> {
    pub(crate) fn new(
        mut peers: [Peer; 2],
        clock: &'c dyn Clock,
        tolerance_millis: u64,
    ) -> Result<Self> {
        let mut knows_field_expiries = [false; 2];
        for (peer, knows) in peers.iter_mut().zip(&mut knows_field_expiries) {
            *knows = peer.knows(&[b"HPTTL", b"", b"FIELDS", b"1", b""])?;
        }
        Ok(Self {
            has_redis: peers.iter().any(|peer| peer.is_redis),
            tolerated: None,
            peers,
            clock,
            tolerance_millis,
            knows_field_expiries,
            asked_at: Duration::ZERO,
        })
    }

    pub(crate) fn send(&mut self, words: &[&[u8]]) {
        self.peers.iter_mut().for_each(|peer| peer.send(words));
    }

    /// Has both servers work on their requests at the same time.
    pub(crate) fn flush(&mut self) -> Result<()> {
        self.asked_at = self.clock.monotonic();
        self.peers.iter_mut().try_for_each(Peer::flush)
    }

    pub(super) fn receive(&mut self) -> Result<[Value; 2]> {
        let [first, second] = &mut self.peers;
        Ok([first.receive()?, second.receive()?])
    }

    pub(super) fn ask(&mut self, words: &[&[u8]]) -> Result<[Value; 2]> {
        self.send(words);
        self.flush()?;
        self.receive()
    }

    pub(super) fn missing_on(&self, side: usize) -> Difference {
        Difference::new(format!("missing on {}", self.peers[side].name), &side)
    }

    /// Whether two times to live, asked for since the last flush, mean about the same moment. Unlike
    /// points in time, they do not depend on the clocks of the two machines.
    pub(super) fn expire_alike(&self, [first, second]: [i64; 2]) -> bool {
        let between_answers = self.clock.monotonic().saturating_sub(self.asked_at).as_millis() + 1;
        let allowed = u128::from(self.tolerance_millis) + between_answers;
        first == second || first.min(second) >= 0 && u128::from(first.abs_diff(second)) <= allowed
    }

    /// Asks the servers that have field expiries for those of these fields, which are at least one.
    pub(super) fn send_for_field_expiries(&mut self, key: &[u8], fields: &[&[u8]]) {
        let count = fields.len().to_string();
        let words = [&[b"HPTTL", key, b"FIELDS", count.as_bytes()], fields].concat();
        for (peer, knows) in self.peers.iter_mut().zip(self.knows_field_expiries) {
            if knows {
                peer.send(&words);
            }
        }
    }

    /// Compares the answers to [`send_for_field_expiries`](Self::send_for_field_expiries).
    pub(super) fn receive_field_expiries(&mut self) -> Result<Option<Difference>> {
        const NO_EXPIRY: i64 = -1;
        let mut answers = [Value::Null, Value::Null];
        for (side, answer) in answers.iter_mut().enumerate() {
            if self.knows_field_expiries[side] {
                *answer = self.peers[side].receive()?;
            }
        }
        let count = answers[0].items().len().max(answers[1].items().len());
        let millis =
            |index| answers.each_ref().map(|it| it.at(index).integer().unwrap_or(NO_EXPIRY));
        let are_alike = (0..count).all(|index| self.expire_alike(millis(index)));
        Ok((!are_alike).then(|| Difference::new("the expiries of fields differ", &())))
    }

    pub(super) fn differing_libraries(&mut self) -> Result<BTreeMap<Vec<u8>, Difference>> {
        let first = self.peers[0].libraries()?;
        let second = self.peers[1].libraries()?;
        let compare = |name: &Vec<u8>| {
            let difference = match (first.get(name), second.get(name)) {
                (None, _) => self.missing_on(0),
                (_, None) => self.missing_on(1),
                (Some(one), Some(other)) => Difference::between("the code differs", [one, other])?,
            };
            Some((name.clone(), difference))
        };
        Ok(first.keys().chain(second.keys()).filter_map(compare).collect())
    }
}
