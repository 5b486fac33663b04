//! Which sections of a head the hashes, sets, arrays and values of modules use. Stored data depend on them.

use super::table::Table;
use super::tree::Tree;

pub(crate) const FIELDS: Table = Table(0);

pub(crate) const MEMBERS: Table = Table(0);
/// The table of a module's value. Its deque has the first three sections.
pub(crate) const TABLE: Table = Table(3);
/// The tree of a module's value, and the elements of an array.
pub(crate) const TREE: Tree = Tree(4);
/// The state of a module's value, and the cursor of an array.
pub(crate) const STATE: usize = 5;
