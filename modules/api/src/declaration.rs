//! [`Declaration`]: all facts about a command.

use ferrokit_protocol::Command;

use crate::flags::{Access, Categories, Flags};
use crate::keys::{KeyPlace, Keys};
use crate::syntax;

/// How many arguments a command takes. Its name counts, and so does that of a subcommand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arity {
    /// This many.
    Exactly(usize),
    /// This many or more.
    AtLeast(usize),
}

impl Arity {
    /// Whether a request may have `len` arguments.
    #[inline]
    pub const fn admits(self, len: usize) -> bool {
        match self {
            Self::Exactly(count) => len == count,
            Self::AtLeast(count) => len >= count,
        }
    }

    const fn least(self) -> usize {
        let (Self::Exactly(count) | Self::AtLeast(count)) = self;
        count
    }
}

/// Returns the index of each key of a request, and how the request uses it.
pub type FindKeys = fn(Command<'_>) -> Vec<(usize, Access)>;

/// Whether the argument with that index is a secret.
pub type IsSecret = fn(Command<'_>, usize) -> bool;

/// All facts about a command. Each field has a method of its name that sets it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Declaration {
    /// In lower case; `container|subcommand` for a subcommand.
    pub name: &'static str,
    /// The server checks it before the handler runs.
    pub arity: Arity,
    /// What the server must know to admit it.
    pub flags: Flags,
    /// The groups of its keys.
    pub keys: Vec<Keys>,
    /// Answers COMMAND GETKEYS, if `keys` does not tell all.
    pub find_keys: Option<FindKeys>,
    /// Which arguments MONITOR and the slow log hide.
    pub secrets: Option<IsSecret>,
    /// Its ACL categories, without those that follow from the flags.
    pub categories: Categories,
    /// Hints for clients and proxies, as COMMAND INFO shows them.
    pub tips: &'static [&'static str],
    /// The section of the documentation.
    pub group: &'static str,
    /// What it does, in one sentence.
    pub summary: &'static str,
    /// Its arguments, in the notation of [`syntax`].
    pub arguments: &'static str,
    /// How its time grows.
    pub complexity: Option<&'static str>,
    /// The version that added it.
    pub since: Option<&'static str>,
    /// Versions, with what changed in each.
    pub changed: Vec<(&'static str, &'static str)>,
    /// The version that deprecated it, and its replacement.
    pub replaced: Option<(&'static str, &'static str)>,
    /// It is not meant for users.
    pub internal: bool,
}

impl Declaration {
    /// A command without flags, keys or documentation.
    pub fn new(name: &'static str, arity: Arity) -> Self {
        Self {
            name,
            arity,
            flags: Flags::empty(),
            keys: Vec::new(),
            find_keys: None,
            secrets: None,
            categories: Categories::empty(),
            tips: &[],
            group: "module",
            summary: "",
            arguments: "",
            complexity: None,
            since: None,
            changed: Vec::new(),
            replaced: None,
            internal: false,
        }
    }

    /// Adds flags.
    pub fn flags(&mut self, flags: Flags) -> &mut Self {
        self.flags |= flags;
        self
    }

    /// Adds a group of keys.
    pub fn keys(&mut self, keys: Keys) -> &mut Self {
        if !matches!(keys.place, KeyPlace::Range { .. }) {
            self.flags |= Flags::MOVABLEKEYS;
        }
        if matches!(keys.place, KeyPlace::Unknown) {
            self.flags |= Flags::UNDECLARED_KEYS;
        }
        self.keys.push(keys);
        self
    }

    /// Sets the function that answers COMMAND GETKEYS.
    pub fn find_keys(&mut self, find_keys: FindKeys) -> &mut Self {
        self.find_keys = Some(find_keys);
        self
    }

    /// Sets the function that tells which arguments MONITOR and the slow log hide.
    pub fn secrets(&mut self, is_secret: IsSecret) -> &mut Self {
        self.secrets = Some(is_secret);
        self
    }

    /// Adds ACL categories.
    pub fn categories(&mut self, categories: Categories) -> &mut Self {
        self.categories |= categories;
        self
    }

    /// Sets the hints for clients and proxies.
    pub fn tips(&mut self, tips: &'static [&'static str]) -> &mut Self {
        self.tips = tips;
        self
    }

    /// Sets the section of the documentation.
    pub fn group(&mut self, group: &'static str) -> &mut Self {
        self.group = group;
        self
    }

    /// Says what the command does, in one sentence. Every command needs it.
    pub fn summary(&mut self, summary: &'static str) -> &mut Self {
        self.summary = summary;
        self
    }

    /// Describes the arguments, in the notation of [`syntax`].
    pub fn arguments(&mut self, arguments: &'static str) -> &mut Self {
        self.arguments = arguments;
        self
    }

    /// Says how the command's time grows.
    pub fn complexity(&mut self, complexity: &'static str) -> &mut Self {
        self.complexity = Some(complexity);
        self
    }

    /// Names the version that added the command.
    pub fn since(&mut self, version: &'static str) -> &mut Self {
        self.since = Some(version);
        self
    }

    /// Adds a change to the command's history.
    pub fn changed(&mut self, version: &'static str, change: &'static str) -> &mut Self {
        self.changed.push((version, change));
        self
    }

    /// Deprecates the command.
    pub fn replaced(&mut self, version: &'static str, by: &'static str) -> &mut Self {
        self.replaced = Some((version, by));
        self
    }

    /// Marks the command as not meant for users.
    pub fn internal(&mut self) -> &mut Self {
        self.internal = true;
        self
    }
}

/// What follows from the facts.
impl Declaration {
    /// The name of the container, if this is a subcommand.
    pub fn container(&self) -> Option<&'static str> {
        self.name.split_once('|').map(|(container, _)| container)
    }

    /// The name without its container.
    pub fn short_name(&self) -> &'static str {
        self.name.split_once('|').map_or(self.name, |(_, name)| name)
    }

    /// Whether the command has real keys.
    pub fn has_keys(&self) -> bool {
        self.keys.iter().any(Keys::are_keys)
    }

    /// The keys of a request.
    pub fn keys_of<'a>(&self, args: Command<'a>) -> impl Iterator<Item = &'a [u8]> {
        self.keys.iter().flat_map(move |keys| keys.positions(args)).map(move |index| args.at(index))
    }

    /// Whether the keys that the command uses cannot be told from its arguments.
    pub fn may_use_any_key(&self) -> bool {
        let uses_data = self.categories.contains(Categories::KEYSPACE)
            || self.flags.intersects(Flags::WRITE | Flags::READONLY);
        self.keys.is_empty() && uses_data || self.flags.contains(Flags::UNDECLARED_KEYS)
    }

    /// Whether argument `index` of a request must be hidden.
    pub fn is_secret(&self, args: Command<'_>, index: usize) -> bool {
        self.secrets.is_some_and(|is_secret| is_secret(args, index))
    }

    /// All ACL categories.
    pub fn all_categories(&self) -> Categories {
        let has = |flag| self.flags.contains(flag);
        let is_script = self.categories.contains(Categories::SCRIPTING);
        let implied = [
            (has(Flags::WRITE), Categories::WRITE),
            (has(Flags::READONLY) && !is_script, Categories::READ),
            (has(Flags::BLOCKING) && !has(Flags::BLOCKS_ON_REQUEST), Categories::BLOCKING),
            (has(Flags::ADMIN), Categories::ADMIN | Categories::DANGEROUS),
            (has(Flags::FAST), Categories::FAST),
            (!has(Flags::FAST), Categories::SLOW),
        ];
        let implied = implied.into_iter().filter(|(holds, _)| *holds);
        implied.fold(self.categories, |all, (_, categories)| all | categories)
    }

    /// What is wrong with the declaration, if anything is. The server does not start then.
    pub fn fault(&self) -> Option<&'static str> {
        let is_name = |name: &str| {
            let is_allowed = |it: char| it.is_ascii_graphic() && !it.is_ascii_uppercase();
            !name.is_empty() && name.chars().all(is_allowed)
        };
        let words = self.name.split('|').count();
        let writes = Access::RW | Access::OW | Access::RM;
        let writes_keys = self.keys.iter().any(|keys| keys.access.intersects(writes));
        let may_write = self.flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE);
        let is_misplaced = |keys: &Keys| match (keys.place, self.arity) {
            (KeyPlace::Range { first, .. }, Arity::Exactly(count)) => {
                !(words..count).contains(&first)
            }
            (KeyPlace::Range { first, .. }, Arity::AtLeast(_)) => first < words,
            _ => false,
        };
        let has_one_key = matches!(
            self.keys[..],
            [Keys { place: KeyPlace::Range { first: 1, last: 0, .. }, .. }]
        );
        let may_combine =
            has_one_key && self.arity.least() > 1 && self.flags.contains(Flags::LOCKS_ITSELF);
        if words > 2 || !self.name.split('|').all(is_name) {
            Some("a name is printable ASCII in lower case, with at most one '|'")
        } else if self.arity.least() < words {
            Some("the arity must count the name")
        } else if self.keys.iter().any(is_misplaced) {
            Some("the index of a key must count the name, and lie within the arity")
        } else if self.flags.contains(Flags::WRITE | Flags::READONLY) {
            Some("it cannot have both Flags::WRITE and Flags::READONLY")
        } else if self.flags.contains(Flags::COMBINES) && !may_combine {
            Some("Flags::COMBINES needs Flags::LOCKS_ITSELF, and argument 1 as the only key")
        } else if self.flags.contains(Flags::LOADING)
            && self.flags.intersects(Flags::WRITE | Flags::READONLY)
        {
            Some("it uses data, so it cannot have Flags::LOADING")
        } else if writes_keys && !may_write && !self.flags.contains(Flags::READONLY) {
            Some("it changes a key, so it needs Flags::WRITE")
        } else if self.summary.is_empty() {
            Some("it needs a summary")
        } else if syntax::parse(self.arguments).is_none() {
            Some("its arguments are not in the notation of ferrokit_module::syntax")
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault_of(name: &'static str, change: impl FnOnce(&mut Declaration)) -> &'static str {
        let mut declaration = Declaration::new(name, Arity::Exactly(2));
        change(declaration.summary("Does it."));
        declaration.fault().unwrap_or("none")
    }

    #[test]
    fn keys_that_no_rule_finds_may_be_any_key() {
        let mut declaration = Declaration::new("a", Arity::AtLeast(2));
        assert!(!declaration.keys(Keys::at(1, Access::READ)).may_use_any_key());
        assert!(declaration.keys(Keys::unknown(Access::WRITTEN)).may_use_any_key());
    }

    #[test]
    fn a_command_that_blocks_only_on_request_is_not_in_that_category() {
        let mut declaration = Declaration::new("a", Arity::AtLeast(2));
        assert!(declaration.flags(Flags::BLOCKING).all_categories().contains(Categories::BLOCKING));
        declaration.flags(Flags::BLOCKS_ON_REQUEST);
        assert!(!declaration.all_categories().contains(Categories::BLOCKING));
    }

    #[test]
    fn mistakes_of_a_declaration_are_named() {
        assert_eq!(fault_of("a.b|c", |_| {}), "none");
        for name in ["", "A.B", "a b", "a|", "a|b|c"] {
            assert!(fault_of(name, |_| {}).contains("lower case"), "{name}");
        }
        assert!(fault_of("a", |it| _ = it.flags(Flags::COMBINES)).contains("only key"));
        assert!(fault_of("a|b", |it| it.arity = Arity::AtLeast(1)).contains("arity"));
        for index in [0, 2] {
            assert!(
                fault_of("a", |it| _ = it.keys(Keys::at(index, Access::READ))).contains("index")
            );
        }
        assert!(fault_of("a", |it| _ = it.keys(Keys::at(1, Access::TAKEN))).contains("changes"));
        assert!(fault_of("a", |it| _ = it.flags(Flags::WRITE | Flags::READONLY)).contains("both"));
        let early = Flags::WRITE | Flags::LOADING;
        assert!(fault_of("a", |it| _ = it.flags(early)).contains("LOADING"));
        assert!(fault_of("a", |it| it.summary = "").contains("summary"));
        assert!(fault_of("a", |it| it.arguments = "[key").contains("notation"));
    }
}
