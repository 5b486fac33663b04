//! The commands with which another server repeats a [`Change`].

use smallvec::SmallVec;

use super::{Change, Item, Op, text_of};

type Arguments<'a> = SmallVec<[&'a [u8]; 8]>;

/// The year 3000, which Redis and Valkey take as the expiry of a field.
const FAR_FUTURE: &[u8] = b"32503680000000";

/// These changes have two arguments: another name for the key, and the database in which it has that.
pub(crate) const SET_ASIDE: &str = "set-aside";
pub(crate) const TAKE_BACK: &str = "take-back";

impl Change<'_> {
    /// Visits the commands that repeat this change in the selected database of a server which
    /// lets no key expire by itself, as a replica of Redis. There are none if no data change.
    pub fn commands(&self, visit: &mut dyn FnMut(&[&[u8]])) {
        if self.command.is_empty() || self.feed.is_some() {
            return;
        }
        // Most changes are of this kind.
        if self.command == "set"
            && self.expire_at.is_none()
            && let Some(Item::Value(value)) = self.items().next()
        {
            return visit(&[b"set", self.key, value]);
        }
        if matches!(self.command, SET_ASIDE | TAKE_BACK) {
            return self.move_commands(visit);
        }
        if self.command == "rename"
            && let Some(from) = self.note("from")
        {
            return visit(&[b"rename", from, self.key]);
        }
        let is_set = self.command == "set";
        let is_creation = self.op == Op::Create && !is_set;
        if is_creation {
            visit(&[b"unlink", self.key]);
        }
        let expire_at = self.expire_at.filter(|_| is_set || is_creation).map(text_of);
        let fields = self.items().filter(|item| matches!(item, Item::Field(_)));
        let field_count = self.command.starts_with("hp").then(|| fields.count().to_string());
        let mut arguments = self.arguments(field_count.as_deref());
        if let Some(at) = expire_at.as_deref().filter(|_| is_set) {
            arguments.extend([b"pxat".as_slice(), at]);
        }
        if self.command == "hpersist" {
            // A replica of Redis 8 ignores HPERSIST for a field that has expired by its own clock.
            let postponing: [&[u8]; 3] = [b"hpexpireat", self.key, FAR_FUTURE];
            visit(&[&postponing, arguments.get(2..).unwrap_or_default()].concat());
        }
        visit(&arguments);
        if let Some(at) = expire_at.as_deref().filter(|_| is_creation) {
            visit(&[b"pexpireat", self.key, at]);
        }
    }

    fn move_commands(&self, visit: &mut dyn FnMut(&[&[u8]])) {
        let [_, key, alias, aside] = self.arguments(None)[..] else { return };
        let home = self.database.0.to_string();
        let home = home.as_bytes();
        if self.command == TAKE_BACK {
            visit(&[b"select", aside]);
            visit(&[b"move", alias, home]);
            visit(&[b"select", home]);
            return visit(&[b"rename", alias, key]);
        }
        visit(&[b"rename", key, alias]);
        if aside != home {
            visit(&[b"move", alias, aside]);
        }
    }

    /// `field_count` is for the commands on the expiries of fields.
    fn arguments<'a>(&'a self, mut field_count: Option<&'a str>) -> Arguments<'a> {
        let mut arguments: Arguments<'_> = self.command.split(' ').map(str::as_bytes).collect();
        if self.op.has_key() {
            arguments.push(self.key);
        }
        for item in self.items() {
            match item {
                Item::Argument(word)
                | Item::Value(word)
                | Item::Added(word)
                | Item::Pushed(word)
                | Item::Removed(word) => arguments.push(word),
                Item::Field(name) => {
                    if let Some(count) = field_count.take() {
                        arguments.extend([b"FIELDS".as_slice(), count.as_bytes()]);
                    }
                    arguments.push(name);
                }
                Item::Put(name, value) => arguments.extend([name, value]),
                Item::Scored(member, score) => arguments.extend([score, member]),
                Item::Before(..) | Item::BeforeValue(_) | Item::Note(..) => {}
                Item::Hidden(..) | Item::Unchanged(..) | Item::Increment(_) => {}
            }
        }
        arguments
    }
}
