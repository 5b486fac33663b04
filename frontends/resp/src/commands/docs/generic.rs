//! COMMAND DOCS of commands on keys of any type, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes("copy", "source:key destination:key#1 [destination-db:integer=DB] [replace=REPLACE]"),
    takes("del", "key:key..."),
    takes("dump", "key:key"),
    takes("exists", "key:key...").changed(&[("3.0.3", "Takes several keys.")]),
    takes("expire", "key:key seconds:integer [condition(nx=NX|xx=XX|gt=GT|lt=LT)@7.0.0]")
        .changed(&[("7.0.0", "`NX`, `XX`, `GT` and `LT` make it conditional.")]),
    takes(
        "expireat",
        "key:key unix-time-seconds:unix-time [condition(nx=NX|xx=XX|gt=GT|lt=LT)@7.0.0]",
    )
    .changed(&[("7.0.0", "`NX`, `XX`, `GT` and `LT` make it conditional.")]),
    takes("expiretime", "key:key"),
    takes("keys", "pattern:pattern"),
    takes("move", "key:key db:integer"),
    takes("object|encoding", "key:key"),
    takes("object|freq", "key:key"),
    takes("object|idletime", "key:key"),
    takes("object|refcount", "key:key"),
    takes("persist", "key:key"),
    takes("pexpire", "key:key milliseconds:integer [condition(nx=NX|xx=XX|gt=GT|lt=LT)@7.0.0]")
        .changed(&[("7.0.0", "`NX`, `XX`, `GT` and `LT` make it conditional.")]),
    takes(
        "pexpireat",
        "key:key unix-time-milliseconds:unix-time [condition(nx=NX|xx=XX|gt=GT|lt=LT)@7.0.0]",
    )
    .changed(&[("7.0.0", "`NX`, `XX`, `GT` and `LT` make it conditional.")]),
    takes("pexpiretime", "key:key"),
    takes("pttl", "key:key").changed(&[("2.8.0", "Answers -2 for a missing key.")]),
    takes("rename", "key:key newkey:key#1"),
    takes("renamenx", "key:key newkey:key#1").changed(&[("3.2.0", "Both names may be the same.")]),
    takes(
        "restore",
        "key:key ttl:integer serialized-value:string [replace=REPLACE@3.0.0] \
         [absttl=ABSTTL@5.0.0] [seconds:integer=IDLETIME@5.0.0] [frequency:integer=FREQ@5.0.0]",
    )
    .changed(&[
        ("3.0.0", "`REPLACE` allows the key to exist."),
        ("5.0.0", "`ABSTTL` takes the expiry as a point in time."),
        ("5.0.0", "`IDLETIME` and `FREQ` set how the key was used."),
    ]),
    takes(
        "scan",
        "cursor:integer [pattern:pattern=MATCH] [count:integer=COUNT] [type:string=TYPE@6.0.0]",
    )
    .changed(&[("6.0.0", "`TYPE` filters by type of value.")]),
    takes(
        "sort",
        "key:key [by-pattern:pattern=BY#1\"pattern\"] [limit=LIMIT{offset:integer count:integer}] \
         [get-pattern:pattern=GET#1\"pattern\"..+] [order(asc=ASC|desc=DESC)] [sorting=ALPHA] \
         [destination:key=STORE#2]",
    ),
    takes(
        "sort_ro",
        "key:key [by-pattern:pattern=BY#1\"pattern\"] [limit=LIMIT{offset:integer count:integer}] \
         [get-pattern:pattern=GET#1\"pattern\"..+] [order(asc=ASC|desc=DESC)] [sorting=ALPHA]",
    ),
    takes("touch", "key:key..."),
    takes("ttl", "key:key").changed(&[("2.8.0", "Answers -2 for a missing key.")]),
    takes("type", "key:key"),
    takes("unlink", "key:key..."),
    takes("wait", "numreplicas:integer timeout:integer"),
    takes("waitaof", "numlocal:integer numreplicas:integer timeout:integer"),
];
