//! COMMAND DOCS of the commands on sets, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes("sadd", "key:key member:string..."),
    takes("scard", "key:key"),
    takes("sdiff", "key:key..."),
    takes("sdiffstore", "destination:key key:key#1..."),
    takes("sinter", "key:key..."),
    takes("sintercard", "numkeys:integer key:key... [limit:integer=LIMIT]"),
    takes("sinterstore", "destination:key key:key#1..."),
    takes("sismember", "key:key member:string"),
    takes("smembers", "key:key"),
    takes("smismember", "key:key member:string..."),
    takes("smove", "source:key destination:key#1 member:string"),
    takes("spop", "key:key [count:integer@3.2.0]"),
    takes("srandmember", "key:key [count:integer@2.6.0]"),
    takes("srem", "key:key member:string..."),
    takes("sscan", "key:key cursor:integer [pattern:pattern=MATCH] [count:integer=COUNT]"),
    takes("sunion", "key:key..."),
    takes("sunionstore", "destination:key key:key#1..."),
];
