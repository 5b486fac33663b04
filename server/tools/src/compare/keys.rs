//! Compares a group of keys. Each step is one pipeline for all of them: types and expiries, lengths,
//! small values, and the expiries of their fields. Only one reply of each server is held at a time.

use ferrokit_engine::Result;

use super::pair::{Difference, Pair};
use super::peer::Value;

/// A value that is longer is read in chunks.
pub(super) const CHUNK_ELEMENTS: i64 = 256;
pub(super) const CHUNK_BYTES: i64 = 64 << 10;

/// The keys that differ.
pub(super) type Differing<'k> = Vec<(&'k [u8], Difference)>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    String,
    List,
    Set,
    Hash,
    SortedSet,
    Stream,
    Array,
}

impl Kind {
    fn named(name: &[u8]) -> Option<Self> {
        match name {
            b"string" => Some(Self::String),
            b"list" => Some(Self::List),
            b"set" => Some(Self::Set),
            b"hash" => Some(Self::Hash),
            b"zset" => Some(Self::SortedSet),
            b"stream" => Some(Self::Stream),
            b"array" => Some(Self::Array),
            _ => None,
        }
    }

    fn length_command(self) -> &'static [u8] {
        match self {
            Self::String => b"STRLEN",
            Self::List => b"LLEN",
            Self::Set => b"SCARD",
            Self::Hash => b"HLEN",
            Self::SortedSet => b"ZCARD",
            Self::Stream => b"XLEN",
            Self::Array => b"ARCOUNT",
        }
    }

    /// How many elements or bytes are read at a time.
    pub(super) fn chunk_len(self) -> i64 {
        if self == Self::String { CHUNK_BYTES } else { CHUNK_ELEMENTS }
    }
}

impl Pair<'_> {
    pub(super) fn keys_missing_on_first<'k>(&mut self, keys: &[&'k [u8]]) -> Result<Differing<'k>> {
        keys.iter().for_each(|key| self.peers[0].send(&[b"EXISTS", key]));
        self.peers[0].flush()?;
        let mut missing = Vec::new();
        for key in keys {
            if self.peers[0].receive()? != Value::Integer(1) {
                missing.push((*key, self.missing_on(0)));
            }
        }
        Ok(missing)
    }

    pub(super) fn differing_keys<'k>(&mut self, keys: &[&'k [u8]]) -> Result<Differing<'k>> {
        let mut differing = Vec::new();
        let mut typed = Vec::new();
        let mut opaque = Vec::new();
        for (key, type_name) in self.compare_types(keys, &mut differing)? {
            match Kind::named(type_name.bytes()) {
                Some(kind) => typed.push((key, kind)),
                None => opaque.push((key, type_name)),
            }
        }
        let mut small = Vec::new();
        for (key, kind, len) in self.compare_lengths(&typed, &mut differing)? {
            let difference = match kind {
                Kind::Stream => self.compare_stream(key)?,
                Kind::Array => self.compare_array(key)?,
                _ if len > kind.chunk_len() => self.compare_large(key, kind, len)?,
                _ => {
                    small.push((key, kind));
                    None
                }
            };
            differing.extend(difference.map(|it| (key, it)));
        }
        self.compare_small(&small, &mut differing)?;
        for (key, type_name) in opaque {
            differing
                .extend(self.compare_module_value(key, type_name.bytes())?.map(|it| (key, it)));
        }
        Ok(differing)
    }

    /// Returns the keys that have the same type and expiry on both servers, with that type.
    fn compare_types<'k>(
        &mut self,
        keys: &[&'k [u8]],
        differing: &mut Differing<'k>,
    ) -> Result<Vec<(&'k [u8], Value)>> {
        for key in keys {
            self.send(&[b"TYPE", key]);
            self.send(&[b"PTTL", key]);
        }
        self.flush()?;
        let mut alike = Vec::new();
        for &key in keys {
            let [first, second] = self.receive()?;
            let millis = self.receive()?.map(|it| it.integer().unwrap_or(i64::MIN));
            let difference = match (first.bytes(), second.bytes()) {
                (b"none", b"none") => continue,
                // All its fields may have expired.
                (b"none", b"hash") | (b"hash", b"none") => {
                    alike.push((key, if first.bytes() == b"hash" { first } else { second }));
                    continue;
                }
                (b"none", _) => self.missing_on(0),
                (_, b"none") => self.missing_on(1),
                (one, other) if one != other => {
                    let [one, other] = [one, other].map(<[u8]>::escape_ascii);
                    Difference::new(format!("the types are {one} and {other}"), &first)
                }
                _ if !self.expire_alike(millis) => {
                    let [one, other] = millis.map(time_to_live);
                    Difference::new(format!("the times to live are {one} and {other}"), &())
                }
                _ => {
                    alike.push((key, first));
                    continue;
                }
            };
            differing.push((key, difference));
        }
        Ok(alike)
    }

    /// Returns the keys that have the same length on both servers, with that length.
    fn compare_lengths<'k>(
        &mut self,
        keys: &[(&'k [u8], Kind)],
        differing: &mut Differing<'k>,
    ) -> Result<Vec<(&'k [u8], Kind, i64)>> {
        keys.iter().for_each(|(key, kind)| self.send(&[kind.length_command(), key]));
        self.flush()?;
        let lengths = keys.iter().map(|_| Ok(self.receive()?.map(|it| it.integer())));
        let lengths = lengths.collect::<Result<Vec<_>>>()?;
        let mut alike = Vec::new();
        for (&(key, kind), lengths) in keys.iter().zip(lengths) {
            let difference = match lengths {
                [Some(one), Some(other)] if one == other => {
                    alike.push((key, kind, one));
                    continue;
                }
                [Some(_), Some(_)] if kind == Kind::Hash && self.have_same_fields(key)? => continue,
                [Some(0), Some(_)] if kind == Kind::Hash => self.missing_on(0),
                [Some(_), Some(0)] if kind == Kind::Hash => self.missing_on(1),
                [Some(one), Some(other)] => {
                    Difference::new(format!("the lengths are {one} and {other}"), &one)
                }
                _ => changed_type(),
            };
            differing.push((key, difference));
        }
        Ok(alike)
    }

    fn compare_small<'k>(
        &mut self,
        keys: &[(&'k [u8], Kind)],
        differing: &mut Differing<'k>,
    ) -> Result<()> {
        for &(key, kind) in keys {
            match kind {
                Kind::Set => self.send(&[b"SMEMBERS", key]),
                Kind::Hash => self.send(&[b"HGETALL", key]),
                _ => self.send_for_chunk(key, kind, 0),
            }
        }
        self.flush()?;
        let mut hashes = Vec::new();
        for &(key, kind) in keys {
            let answers = self.receive()?;
            if let Some(difference) = compare_contents(kind, &answers, 0) {
                differing.push((key, difference));
            } else if kind == Kind::Hash && !answers[0].items().is_empty() {
                let fields: Vec<&[u8]> =
                    answers[0].items().iter().step_by(2).map(Value::bytes).collect();
                // These requests wait in their buffers until all replies above are read.
                self.send_for_field_expiries(key, &fields);
                hashes.push(key);
            }
        }
        self.flush()?;
        for key in hashes {
            differing.extend(self.receive_field_expiries()?.map(|it| (key, it)));
        }
        Ok(())
    }
}

/// Compares two chunks that begin at this byte or element, or two whole sets or hashes.
pub(super) fn compare_contents(kind: Kind, answers: &[Value; 2], start: i64) -> Option<Difference> {
    let answers = answers.each_ref();
    if answers.iter().any(|answer| matches!(answer, Value::Error(_))) {
        return Some(changed_type());
    }
    match kind {
        Kind::String => {
            let parts = answers.map(|it| without_cached_count(it.bytes(), start));
            Difference::between("the strings differ", parts)
        }
        Kind::Set => Difference::between("the members differ", answers.map(|it| sorted(it, 1))),
        Kind::Hash => Difference::between("the fields differ", answers.map(|it| sorted(it, 2))),
        Kind::SortedSet => Difference::between("members or scores differ", answers.map(scored)),
        Kind::List | Kind::Stream | Kind::Array => {
            Difference::between("the elements differ", answers)
        }
    }
}

pub(super) fn changed_type() -> Difference {
    Difference::new("its type has changed meanwhile", &())
}

fn time_to_live(millis: i64) -> String {
    if millis < 0 { "none".to_owned() } else { format!("{millis} ms") }
}

/// PFCOUNT keeps its result in the header of a HyperLogLog, on each server by itself.
fn without_cached_count(bytes: &[u8], start: i64) -> [&[u8]; 2] {
    match bytes.split_at_checked(16) {
        Some((header, registers)) if start == 0 && header.starts_with(b"HYLL") => {
            [&header[..8], registers]
        }
        _ => [bytes, &[]],
    }
}

/// The items in groups of `width`, in an order that does not depend on the server.
fn sorted(answer: &Value, width: usize) -> Vec<Vec<&[u8]>> {
    let groups = answer.items().chunks(width).map(|group| group.iter().map(Value::bytes).collect());
    let mut groups: Vec<Vec<&[u8]>> = groups.collect();
    groups.sort_unstable();
    groups
}

/// The bits of a number, or the text if it is none.
type Score<'v> = Result<u64, &'v [u8]>;

/// Servers spell the same score differently. Some also lose the sign of a zero, and adding 0 does too.
fn scored(answer: &Value) -> Vec<(&[u8], Score<'_>)> {
    let mut members = Vec::new();
    for [member, score] in answer.items().as_chunks::<2>().0 {
        let number = str::from_utf8(score.bytes()).ok().and_then(|it| it.parse::<f64>().ok());
        members.push((member.bytes(), number.map(|it| (it + 0.0).to_bits()).ok_or(score.bytes())));
    }
    members
}
