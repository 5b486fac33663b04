//! COMMAND DOCS of the commands that a standalone server answers in a fixed way (access lists,
//! cluster, functions, modules), in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes("acl|deluser", "username:string..."),
    takes("acl|dryrun", "username:string command:string [arg:string...]"),
    takes("acl|genpass", "[bits:integer]"),
    takes("acl|getuser", "username:string").changed(&[
        ("6.2.0", "Rules can name channels."),
        ("7.0.0", "Shows selectors; patterns of keys and channels are shown as rules."),
    ]),
    takes("acl|log", "[operation(count:integer|reset=RESET)]"),
    takes("acl|setuser", "username:string [rule:string...]").changed(&[
        ("6.2.0", "Rules can name channels."),
        ("7.0.0", "Rules can form selectors and tell reads of a key from writes."),
    ]),
    takes("cluster|keyslot", "key:string"),
    takes("cluster|reset", "[reset-type(hard=HARD|soft=SOFT)]"),
    takes("cluster|slots", "")
        .changed(&[
            ("4.0.0", "Nodes are shown with their IDs."),
            ("7.0.0", "Nodes are shown with further addresses."),
        ])
        .replaced("7.0.0", "`CLUSTER SHARDS`"),
    takes("module|load", "path:string [arg:string...]"),
    takes("module|unload", "name:string"),
];
