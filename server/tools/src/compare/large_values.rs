//! Compares one value that has the same length on both servers, chunk by chunk.

use ferrokit_engine::Result;

use super::keys::{CHUNK_ELEMENTS, Kind, changed_type, compare_contents};
use super::pair::{Difference, Pair};
use super::peer::Value;

impl Pair<'_> {
    pub(super) fn compare_large(
        &mut self,
        key: &[u8],
        kind: Kind,
        len: i64,
    ) -> Result<Option<Difference>> {
        if matches!(kind, Kind::Set | Kind::Hash) {
            return self.look_up_each(key, kind);
        }
        for start in (0..len).step_by(kind.chunk_len() as usize) {
            self.send_for_chunk(key, kind, start);
            self.flush()?;
            if let Some(difference) = compare_contents(kind, &self.receive()?, start) {
                return Ok(Some(difference));
            }
        }
        Ok(None)
    }

    /// Asks for a chunk of a string, a list or a sorted set.
    pub(super) fn send_for_chunk(&mut self, key: &[u8], kind: Kind, start: i64) {
        let first = start.to_string();
        let last = start.saturating_add(kind.chunk_len() - 1).to_string();
        let [first, last] = [first.as_bytes(), last.as_bytes()];
        match kind {
            Kind::String => self.send(&[b"GETRANGE", key, first, last]),
            Kind::List => self.send(&[b"LRANGE", key, first, last]),
            _ => self.send(&[b"ZRANGE", key, first, last, b"WITHSCORES"]),
        }
    }

    /// Compares hashes without their lengths. Redis counts expired fields until it has removed them,
    /// which it does not do while writes are paused.
    pub(super) fn have_same_fields(&mut self, key: &[u8]) -> Result<bool> {
        let mut are_same = true;
        for _ in 0..self.peers.len() {
            are_same = are_same && self.look_up_each(key, Kind::Hash)?.is_none();
            self.peers.reverse();
            self.knows_field_expiries.reverse();
        }
        Ok(are_same)
    }

    /// Scans a set or a hash on the first server, and looks its elements up on the second. With equal
    /// lengths, the second then has no others.
    fn look_up_each(&mut self, key: &[u8], kind: Kind) -> Result<Option<Difference>> {
        let scan = if kind == Kind::Set { b"SSCAN" } else { b"HSCAN" };
        let count = CHUNK_ELEMENTS.to_string();
        let mut cursor = b"0".to_vec();
        loop {
            let reply = self.peers[0].ask(&[scan, key, &cursor, b"COUNT", count.as_bytes()])?;
            if matches!(reply, Value::Error(_)) {
                return Ok(Some(changed_type()));
            }
            let (next, found) = self.peers[0].scan_step(reply)?;
            // A server may answer with a whole packed value, whatever the count.
            for found in found.chunks(2 * CHUNK_ELEMENTS as usize) {
                let difference = match kind {
                    Kind::Set => self.look_up_members(key, found)?,
                    _ => self.look_up_fields(key, found)?,
                };
                if difference.is_some() {
                    return Ok(difference);
                }
            }
            if next == b"0" {
                return Ok(None);
            }
            cursor = next;
        }
    }

    fn look_up_members(&mut self, key: &[u8], members: &[Value]) -> Result<Option<Difference>> {
        let second = &mut self.peers[1];
        members.iter().for_each(|member| second.send(&[b"SISMEMBER", key, member.bytes()]));
        second.flush()?;
        let mut has_all = true;
        for _ in members {
            has_all &= second.receive()? == Value::Integer(1);
        }
        Ok((!has_all).then(|| Difference::new("the members differ", &members)))
    }

    /// `found` has fields and values in turn.
    fn look_up_fields(&mut self, key: &[u8], found: &[Value]) -> Result<Option<Difference>> {
        let fields: Vec<&[u8]> = found.iter().step_by(2).map(Value::bytes).collect();
        let values = self.peers[1].ask(&[&[b"HMGET", key], fields.as_slice()].concat())?;
        if !values.items().iter().eq(found.iter().skip(1).step_by(2)) {
            return Ok(Some(Difference::new("the fields differ", &found)));
        }
        self.send_for_field_expiries(key, &fields);
        self.flush()?;
        self.receive_field_expiries()
    }
}
