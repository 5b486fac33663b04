//! [`Catalog`]: the commands, as far as rules need to know them.

use std::ops::Range;

use ferrokit_module::Categories;

/// A command or a subcommand.
pub struct Listed {
    /// In lower case; `container|subcommand` for a subcommand.
    pub name: &'static str,
    pub categories: Categories,
    /// How many of the following entries are its subcommands.
    pub subcommands: usize,
}

/// All commands. The index of each is its number.
pub struct Catalog(Vec<Listed>);

impl Catalog {
    pub fn new(commands: Vec<Listed>) -> Self {
        Self(commands)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// The numbers of the command with this name in lower case, and of its subcommands.
    pub(super) fn family(&self, name: &[u8]) -> Option<Range<usize>> {
        let number = self.0.iter().position(|command| command.name.as_bytes() == name)?;
        Some(number..number + 1 + self.0[number].subcommands)
    }

    /// Whether the name of any command begins so.
    pub(super) fn has_prefix(&self, prefix: &str) -> bool {
        self.0.iter().any(|command| command.name.starts_with(prefix))
    }

    /// The numbers of a category's commands.
    pub(super) fn members(&self, category: Categories) -> impl Iterator<Item = usize> {
        (0..self.len()).filter(move |number| self.0[*number].categories.contains(category))
    }
}
