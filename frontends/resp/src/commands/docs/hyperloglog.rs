//! COMMAND DOCS of HyperLogLog commands, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes("pfadd", "key:key [element:string...]"),
    takes("pfcount", "key:key..."),
    takes("pfdebug", "subcommand:string key:key").internal(),
    takes("pfmerge", "destkey:key [sourcekey:key#1...]"),
    takes("pfselftest", "").internal(),
];
