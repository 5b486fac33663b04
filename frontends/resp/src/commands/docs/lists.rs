//! COMMAND DOCS of the commands on lists, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes(
        "blmove",
        "source:key destination:key#1 wherefrom(left=LEFT|right=RIGHT) whereto(left=LEFT|\
         right=RIGHT) timeout:double",
    ),
    takes(
        "blmpop",
        "timeout:double numkeys:integer key:key... where(left=LEFT|right=RIGHT) \
         [count:integer=COUNT]",
    ),
    takes("blpop", "key:key... timeout:double"),
    takes("brpop", "key:key... timeout:double"),
    takes("brpoplpush", "source:key destination:key#1 timeout:double")
        .replaced("6.2.0", "`BLMOVE`"),
    takes("lindex", "key:key index:integer"),
    takes("linsert", "key:key where(before=BEFORE|after=AFTER) pivot:string element:string"),
    takes("llen", "key:key"),
    takes(
        "lmove",
        "source:key destination:key#1 wherefrom(left=LEFT|right=RIGHT) whereto(left=LEFT|\
         right=RIGHT)",
    ),
    takes("lmpop", "numkeys:integer key:key... where(left=LEFT|right=RIGHT) [count:integer=COUNT]"),
    takes("lpop", "key:key [count:integer@6.2.0]"),
    takes(
        "lpos",
        "key:key element:string [rank:integer=RANK] [num-matches:integer=COUNT] \
         [len:integer=MAXLEN]",
    ),
    takes("lpush", "key:key element:string..."),
    takes("lpushx", "key:key element:string..."),
    takes("lrange", "key:key start:integer stop:integer"),
    takes("lrem", "key:key count:integer element:string"),
    takes("lset", "key:key index:integer element:string"),
    takes("ltrim", "key:key start:integer stop:integer"),
    takes("rpop", "key:key [count:integer@6.2.0]"),
    takes("rpoplpush", "source:key destination:key#1").replaced("6.2.0", "`LMOVE`"),
    takes("rpush", "key:key element:string..."),
    takes("rpushx", "key:key element:string..."),
];
