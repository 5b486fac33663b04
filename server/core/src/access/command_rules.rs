//! [`CommandRules`]: the commands that a selector allows.

use ferrokit_module::Categories;

use super::absent;
use super::catalog::Catalog;
use super::rule::{Fault, is_one_word};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CommandRules {
    /// By the number of the command.
    is_allowed: Box<[bool]>,
    /// Commands that are allowed only with these first arguments, such as `select|0`.
    first_arguments: Vec<(usize, Vec<u8>)>,
    /// Whether the rules begin with `+@all`, and not with `-@all`.
    begins_with_all: bool,
    /// The rules since then, in lower case, without those that a later one has replaced.
    rules: Vec<Vec<u8>>,
}

impl CommandRules {
    /// Allows every command, or none.
    pub(super) fn uniform(catalog: &Catalog, is_allowed: bool) -> Self {
        Self {
            is_allowed: vec![is_allowed; catalog.len()].into(),
            first_arguments: Vec::new(),
            begins_with_all: is_allowed,
            rules: Vec::new(),
        }
    }

    #[inline]
    pub(super) fn allows(&self, number: usize, first_argument: Option<&[u8]>) -> bool {
        let is_named = |(command, argument): &(usize, Vec<u8>)| {
            *command == number && first_argument.is_some_and(|it| it.eq_ignore_ascii_case(argument))
        };
        self.is_allowed[number] || self.first_arguments.iter().any(is_named)
    }

    pub(super) fn allows_all(&self) -> bool {
        !self.is_allowed.contains(&false)
    }

    /// Applies `+name` or `-name`. The name is a command, `command|subcommand`,
    /// `command|argument` or `@category`.
    pub(crate) fn apply(&mut self, catalog: &Catalog, rule: &[u8]) -> Result<(), Fault> {
        let rule = rule.to_ascii_lowercase();
        let (sign, name) = rule.split_first().ok_or(Fault::Syntax)?;
        let is_allowed = *sign == b'+';
        if name == b"@all" {
            *self = Self::uniform(catalog, is_allowed);
            return Ok(());
        }
        if let Some(category) = name.strip_prefix(b"@").and_then(Categories::named) {
            catalog.members(category).for_each(|number| self.set(number, is_allowed));
        } else if let Some(family) = catalog.family(name) {
            family.for_each(|number| self.set(number, is_allowed));
        } else if absent::is_known(catalog, name) {
            // No request can run it, so the rule is only kept.
        } else if is_allowed {
            self.allow_first_argument(catalog, name)?;
        } else {
            return Err(Fault::UnknownCommand);
        }
        let is_replaced = |earlier: &[u8]| {
            earlier[1..].strip_prefix(name).is_some_and(|rest| matches!(rest, [] | [b'|', ..]))
        };
        self.rules.retain(|earlier| !is_replaced(earlier));
        self.rules.push(rule);
        Ok(())
    }

    fn set(&mut self, number: usize, is_allowed: bool) {
        self.is_allowed[number] = is_allowed;
        self.first_arguments.retain(|(command, _)| *command != number);
    }

    fn allow_first_argument(&mut self, catalog: &Catalog, name: &[u8]) -> Result<(), Fault> {
        let bar = name.iter().rposition(|byte| *byte == b'|').ok_or(Fault::UnknownCommand)?;
        let command = &name[..bar];
        let argument = &name[bar + 1..];
        let family = catalog.family(command).ok_or(Fault::UnknownCommand)?;
        if command.contains(&b'|') {
            return Err(Fault::ArgumentOfSubcommand);
        }
        if argument.is_empty() || !is_one_word(argument) {
            return Err(Fault::Syntax);
        }
        if family.len() > 1 {
            return Err(Fault::UnknownCommand);
        }
        if !self.allows(family.start, Some(argument)) {
            self.first_arguments.push((family.start, argument.to_vec()));
        }
        Ok(())
    }

    /// The rules that give these commands.
    pub(super) fn words(&self) -> Vec<Vec<u8>> {
        let first = if self.begins_with_all { b"+@all" } else { b"-@all" };
        std::iter::once(first.to_vec()).chain(self.rules.iter().cloned()).collect()
    }
}
