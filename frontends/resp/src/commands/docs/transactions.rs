//! COMMAND DOCS of transaction commands, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[takes("watch", "key:key...")];
