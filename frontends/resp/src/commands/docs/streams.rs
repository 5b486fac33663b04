//! COMMAND DOCS of the commands on streams, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes("xack", "key:key group:string id:string..."),
    takes(
        "xadd",
        "key:key [nomkstream=NOMKSTREAM@6.2.0] [trim{strategy(maxlen=MAXLEN|\
         minid=MINID@6.2.0) [operator(equal==|approximately=~)] threshold:string \
         [count:integer=LIMIT@6.2.0]}] id-selector(auto-id=*|id:string) data{field:string \
         value:string}...",
    ),
    takes(
        "xautoclaim",
        "key:key group:string consumer:string min-idle-time:string start:string \
         [count:integer=COUNT] [justid=JUSTID]",
    ),
    takes(
        "xclaim",
        "key:key group:string consumer:string min-idle-time:string id:string... \
         [ms:integer=IDLE] [unix-time-milliseconds:unix-time=TIME] \
         [count:integer=RETRYCOUNT] [force=FORCE] [justid=JUSTID] [lastid:string=LASTID]",
    ),
    takes("xdel", "key:key id:string..."),
    takes(
        "xgroup|create",
        "key:key group:string id-selector(id:string|new-id=$) [mkstream=MKSTREAM] \
         [entries-read:integer=ENTRIESREAD]",
    ),
    takes("xgroup|createconsumer", "key:key group:string consumer:string"),
    takes("xgroup|delconsumer", "key:key group:string consumer:string"),
    takes("xgroup|destroy", "key:key group:string"),
    takes(
        "xgroup|setid",
        "key:key group:string id-selector(id:string|new-id=$) \
         [entriesread:integer=ENTRIESREAD\"entries-read\"]",
    ),
    takes("xinfo|consumers", "key:key group:string"),
    takes("xinfo|groups", "key:key"),
    takes("xinfo|stream", "key:key [full-block{full=FULL [count:integer=COUNT]}]"),
    takes("xlen", "key:key"),
    takes(
        "xpending",
        "key:key group:string [filters{[min-idle-time:integer=IDLE@6.2.0] start:string \
         end:string count:integer [consumer:string]}]",
    ),
    takes("xrange", "key:key start:string end:string [count:integer=COUNT]"),
    takes(
        "xread",
        "[count:integer=COUNT] [milliseconds:integer=BLOCK] streams=STREAMS{key:key... \
         id:string...}",
    ),
    takes(
        "xreadgroup",
        "group-block=GROUP{group:string consumer:string} [count:integer=COUNT] \
         [milliseconds:integer=BLOCK] [noack=NOACK] streams=STREAMS{key:key... id:string...}",
    ),
    takes("xrevrange", "key:key end:string start:string [count:integer=COUNT]"),
    takes(
        "xsetid",
        "key:key last-id:string [entries-added:integer=ENTRIESADDED@7.0.0] \
         [max-deleted-id:string=MAXDELETEDID@7.0.0]",
    ),
    takes(
        "xtrim",
        "key:key trim{strategy(maxlen=MAXLEN|minid=MINID@6.2.0) [operator(equal==|\
         approximately=~)] threshold:string [count:integer=LIMIT@6.2.0]}",
    ),
];
