//! [`Registry`]: all commands of a server. It is built at the start, and does not change.

use std::collections::BTreeSet;
use std::sync::Mutex;

use ferrokit_module::{Arity, Configure, Declaration, Module, Report};
use ferrokit_primitives::lock;
use ferrokit_protocol::Command;

use super::declaring::Commands;
use super::entry::{CommandEntry, Handler, Immediate};
use super::tenancy::Scope;
use crate::access::catalog::{Catalog, Listed};
use crate::configuration::settings::Settings;

/// The commands by number and by name.
pub struct Registry {
    /// Sorted by name, with the subcommands after their container.
    entries: Box<[CommandEntry]>,
    index: Index,
    /// The modules of MODULE LIST.
    pub modules: Vec<ListedModule>,
}

/// What remains of a module beside its commands.
pub struct ListedModule {
    pub name: &'static str,
    pub version: u32,
    configure: Option<Configure>,
    pub report: Option<Report>,
    pub(crate) held_bytes: Option<fn(&ferrokit_redis::Store) -> u64>,
}

/// The command of a request.
pub type Lookup<'r> = Result<&'r CommandEntry, NotFound<'r>>;

/// Why a request has no command that could run.
#[derive(Clone, Copy)]
pub enum NotFound<'r> {
    Command,
    /// This container has no such subcommand.
    Subcommand(&'r CommandEntry),
    /// This command takes another number of arguments.
    Arity(&'r CommandEntry),
}

impl Registry {
    /// The registry of the server's own commands, of the modules that are part of every server, and
    /// of those that a program has `added`. Their containers get `help` as a subcommand.
    ///
    /// # Errors
    /// The first faulty declaration, in words.
    pub fn new(
        commands: Commands,
        unlisted: Vec<Module>,
        added: Vec<Module>,
        help: Immediate,
    ) -> Result<Self, String> {
        let mut entries = commands.entries;
        entries.extend(unlisted.into_iter().flat_map(|mut module| entries_of(&mut module, help)));
        let mut modules: Vec<ListedModule> = Vec::new();
        for mut module in added {
            let name = module.name;
            if name.is_empty() || !name.bytes().all(|it| it.is_ascii_graphic() && it != b',') {
                return Err(format!("the name of the module {name:?} is not one printable word"));
            }
            if modules.iter().any(|known| known.name == name) {
                return Err(format!("the module '{name}' is added twice"));
            }
            for mut entry in entries_of(&mut module, help) {
                entry.module = Some(name);
                entries.push(entry);
            }
            let Module { version, configure, report, held_bytes, .. } = module;
            modules.push(ListedModule { name, version, configure, report, held_bytes });
        }
        entries.sort_by(|one, other| one.name.split('|').cmp(other.name.split('|')));
        number(&mut entries)?;
        Ok(Self { index: Index::new(&entries), entries: entries.into(), modules })
    }

    /// Gives the modules the current values of their parameters.
    pub(super) fn configure_modules(&self, settings: &Settings) {
        let configures = self.modules.iter().filter_map(|module| module.configure.as_ref());
        configures.for_each(|configure| configure(&|name| settings.of_modules(name)));
    }

    /// All commands and subcommands.
    pub fn entries(&self) -> &[CommandEntry] {
        &self.entries
    }

    /// The commands, for the rules of users.
    pub fn catalog(&self) -> Catalog {
        let listed = |entry: &CommandEntry| Listed {
            name: entry.name,
            categories: entry.all_categories(),
            subcommands: entry.subcommands,
        };
        Catalog::new(self.entries.iter().map(listed).collect())
    }

    /// All commands, without subcommands.
    pub fn commands(&self) -> impl Iterator<Item = &CommandEntry> + Clone {
        self.entries.iter().filter(|entry| entry.container().is_none())
    }

    pub(super) fn subcommands(&self, container: &CommandEntry) -> &[CommandEntry] {
        &self.entries[usize::from(container.number) + 1..][..container.subcommands]
    }

    #[inline]
    pub fn by_number(&self, number: u16) -> &CommandEntry {
        &self.entries[usize::from(number)]
    }

    /// The command of a request.
    #[inline(always)]
    pub fn find(&self, args: Command<'_>) -> Lookup<'_> {
        let entry = self.named_by(args)?;
        if entry.arity.admits(args.len()) { Ok(entry) } else { Err(NotFound::Arity(entry)) }
    }

    /// The command of a request, even if the number of arguments is wrong.
    #[inline(always)]
    pub(super) fn named_by(&self, args: Command<'_>) -> Lookup<'_> {
        let entry = args.get(0).and_then(|name| self.by_name(name)).ok_or(NotFound::Command)?;
        if entry.subcommands == 0 {
            return Ok(entry);
        }
        match args.get(1) {
            Some(name) => self.subcommand(entry, name).ok_or(NotFound::Subcommand(entry)),
            None => Ok(entry),
        }
    }

    /// The command `name` or `container|subcommand`, in any case.
    pub fn by_full_name(&self, name: &[u8]) -> Option<&CommandEntry> {
        match name.iter().position(|&byte| byte == b'|') {
            None => self.by_name(name),
            Some(bar) => self.subcommand(self.by_name(&name[..bar])?, &name[bar + 1..]),
        }
    }

    #[inline]
    fn by_name(&self, name: &[u8]) -> Option<&CommandEntry> {
        let Some(word) = fold(name) else { return self.by_long_name(name) };
        self.index.get(word).map(|number| self.by_number(number))
    }

    #[cold]
    fn by_long_name(&self, name: &[u8]) -> Option<&CommandEntry> {
        let mut entries = self.index.long_names.iter().map(|number| self.by_number(*number));
        entries.find(|entry| name.eq_ignore_ascii_case(entry.name.as_bytes()))
    }

    #[inline(never)]
    fn subcommand(&self, container: &CommandEntry, name: &[u8]) -> Option<&CommandEntry> {
        let mut subcommands = self.subcommands(container).iter();
        subcommands.find(|it| name.eq_ignore_ascii_case(it.short_name().as_bytes()))
    }
}

fn entries_of(module: &mut Module, help: Immediate) -> Vec<CommandEntry> {
    let mut entries = Vec::new();
    for (container, _) in module.commands.iter().filter(|(_, handler)| handler.is_none()) {
        let name = format!("{}|help", container.name);
        if module.commands.iter().all(|(declaration, _)| declaration.name != name) {
            let mut declaration = Declaration::new(interned(name), Arity::Exactly(2));
            declaration.group(container.group).summary("Lists the subcommands.");
            entries.push(CommandEntry::new(declaration, Handler::Immediate(help)));
        }
    }
    for (declaration, handler) in module.commands.drain(..) {
        let handler = handler.map_or(Handler::Container, Handler::Module);
        entries.push(CommandEntry::new(declaration, handler));
    }
    // A module reaches only the store of its caller.
    entries.iter_mut().for_each(|entry| entry.scope = Some(Scope::Tenant));
    entries
}

/// Returns a name that lasts as long as the program. All of its servers share one copy.
fn interned(name: String) -> &'static str {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = lock(&NAMES);
    let name = names.get(name.as_str()).copied().unwrap_or_else(|| name.leak());
    names.insert(name);
    name
}

/// Checks sorted entries, numbers them, and counts the subcommands of each.
fn number(entries: &mut [CommandEntry]) -> Result<(), String> {
    let mut container = 0;
    for index in 0..entries.len() {
        let entry = &entries[index];
        let faulty = |why: &str| match entry.module {
            Some(module) => format!("the command '{}' of the module '{module}': {why}", entry.name),
            None => format!("the command '{}': {why}", entry.name),
        };
        if let Some(why) = entry.fault() {
            return Err(faulty(why));
        }
        if index > 0 && entries[index - 1].name == entry.name {
            return Err(faulty("there is such a command already"));
        }
        let number = u16::try_from(index).ok().filter(|number| *number < u16::MAX);
        let number = number.ok_or_else(|| faulty("there are too many commands"))?;
        let parent = &entries[container];
        match entry.container() {
            None => container = index,
            Some(name) if parent.name == name && parent.module == entry.module => {
                entries[container].subcommands += 1;
            }
            Some(_) => return Err(faulty("its container is not declared beside it")),
        }
        let entry = &mut entries[index];
        entry.number = number;
        entry.is_stoppable = entry.changes_only_in_its_commit();
        entry.only_uses_keys = entry.is_stoppable && entry.has_keys() && entry.script.is_none();
    }
    Ok(())
}

/// The longest name that fits in one word.
const NAME_BYTES_MAX: usize = 15;

/// A hash table of commands by name, with open addressing. Names are folded into one word.
struct Index {
    /// Their number is a power of two, and several times that of the commands.
    slots: Box<[Option<(u128, u16)>]>,
    /// The few commands with longer names.
    long_names: Vec<u16>,
}

impl Index {
    fn new(entries: &[CommandEntry]) -> Self {
        let slots = vec![None; (2 * entries.len()).next_power_of_two()].into();
        let mut index = Self { slots, long_names: Vec::new() };
        for entry in entries.iter().filter(|entry| entry.container().is_none()) {
            match fold(entry.name.as_bytes()) {
                Some(word) => index.slots[index.slot_of(word)] = Some((word, entry.number)),
                None => index.long_names.push(entry.number),
            }
        }
        index
    }

    #[inline]
    fn get(&self, word: u128) -> Option<u16> {
        self.slots[self.slot_of(word)].map(|(_, number)| number)
    }

    /// The slot that has the word, or the free one that would get it.
    #[inline]
    fn slot_of(&self, word: u128) -> usize {
        let mask = self.slots.len() - 1;
        let mixed = (word as u64 ^ (word >> 64) as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let mut slot = (mixed >> 32) as usize & mask;
        // The loop ends, since the table is never full.
        while self.slots[slot].is_some_and(|(known, _)| known != word) {
            slot = (slot + 1) & mask;
        }
        slot
    }
}

/// Folds a name into one word, in lower case. Returns `None` if it is empty or too long.
///
/// The word has the start and the end of the name, which overlap or meet, and its length. So it
/// takes no loop.
#[inline]
fn fold(name: &[u8]) -> Option<u128> {
    let len = name.len();
    let (low, high) = match len {
        1..4 => (u32::from_le_bytes([name[0], name[len / 2], name[len - 1], 0]).into(), 0),
        4..8 => {
            let start = u32::from_le_bytes(*name.first_chunk()?);
            let end = u32::from_le_bytes(*name.last_chunk()?);
            (u64::from(end) << 32 | u64::from(start), 0)
        }
        8..=NAME_BYTES_MAX => {
            let end = u64::from_le_bytes(*name.last_chunk()?);
            (u64::from_le_bytes(*name.first_chunk()?), to_lower_case(end) & !0xFF)
        }
        _ => return None,
    };
    Some(u128::from(high | len as u64) << 64 | u128::from(to_lower_case(low)))
}

/// Turns the capitals among the bytes of a word into small letters, all at once.
#[inline]
fn to_lower_case(word: u64) -> u64 {
    let each = |byte: u8| u64::from_ne_bytes([byte; 8]);
    // Adding to seven bits sets the eighth from a threshold on, and never carries beyond it.
    let low_bits = word & each(0x7f);
    let from_a = low_bits + each(0x80 - b'A');
    let beyond_z = low_bits + each(0x7f - b'Z');
    let capitals = from_a & !beyond_z & !word & each(0x80);
    word | capitals >> 2
}

#[cfg(test)]
mod tests {
    use crate::commands::builtin;

    #[test]
    fn only_capitals_are_lowered() {
        for byte in 0..=u8::MAX {
            let lowered = super::to_lower_case(u64::from_ne_bytes([byte; 8]));
            assert_eq!(lowered.to_ne_bytes(), [byte.to_ascii_lowercase(); 8]);
        }
    }

    #[test]
    fn every_byte_and_the_length_of_a_name_are_in_its_word() {
        let mut words = std::collections::HashSet::new();
        for len in 1..=super::NAME_BYTES_MAX {
            for changed in 0..=len {
                let letter = |index| if index == changed { b'b' } else { b'a' };
                let name: Vec<u8> = (0..len).map(letter).collect();
                assert_eq!(super::fold(&name), super::fold(&name.to_ascii_uppercase()));
                assert!(words.insert(super::fold(&name).unwrap()), "{}", name.escape_ascii());
            }
        }
    }

    #[test]
    fn a_further_server_leaks_no_name() {
        let [first, second] = ["a|help"; 2].map(|name| super::interned(name.to_owned()));
        assert!(std::ptr::eq(first, second));
    }

    #[test]
    fn every_command_is_found_under_its_name_and_no_other() {
        let registry = builtin::registry(Default::default(), Vec::new()).unwrap();
        for entry in registry.entries() {
            let found = registry.by_full_name(entry.name.to_ascii_uppercase().as_bytes());
            assert_eq!(found.map(|it| it.name), Some(entry.name));
            assert_eq!(registry.by_number(entry.number).name, entry.name);
            assert!(entry.since.is_some(), "{}", entry.name);
        }
        for name in ["nosuch", "averyveryverylongname", "", "\0get", "client|", "get|x"] {
            assert!(registry.by_full_name(name.as_bytes()).is_none(), "{name}");
        }
    }
}
