//! Scripts and functions.

use super::{Docs, takes};

const EVAL: &str = "script:string numkeys:integer [key:key...] [arg:string...]";
const EVALSHA: &str = "sha1:string numkeys:integer [key:key...] [arg:string...]";
const FCALL: &str = "function:string numkeys:integer [key:key...] [arg:string...]";

pub(super) const DOCS: &[Docs] = &[
    takes("eval", EVAL),
    takes("eval_ro", EVAL),
    takes("evalsha", EVALSHA),
    takes("evalsha_ro", EVALSHA),
    takes("fcall", FCALL),
    takes("fcall_ro", FCALL),
    takes("function|delete", "library-name:string"),
    takes("function|flush", "[flush-type(async=ASYNC|sync=SYNC)]"),
    takes("function|list", "[library-name-pattern:string=LIBRARYNAME] [withcode=WITHCODE]"),
    takes("function|load", "[replace=REPLACE] function-code:string"),
    takes(
        "function|restore",
        "serialized-value:string [policy(flush=FLUSH|append=APPEND|replace=REPLACE)]",
    ),
    takes("script|debug", "mode(yes=YES|sync=SYNC|no=NO)"),
    takes("script|exists", "sha1:string..."),
    takes("script|flush", "[flush-type(async=ASYNC|sync=SYNC)@6.2.0]")
        .changed(&[("6.2.0", "Takes `ASYNC` and `SYNC`.")]),
    takes("script|load", "script:string"),
];
