//! COMMAND DOCS of server commands, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes("acl|cat", "[category:string]"),
    takes("bgsave", "[schedule=SCHEDULE@3.2.2]")
        .changed(&[("3.2.2", "`SCHEDULE` puts the save off while another job runs.")]),
    takes("command|docs", "[command-name:string...]"),
    takes("command|getkeys", "command:string [arg:string...]"),
    takes("command|getkeysandflags", "command:string [arg:string...]"),
    takes("command|info", "[command-name:string...]")
        .changed(&[("7.0.0", "Without arguments it describes all commands.")]),
    takes(
        "command|list",
        "[filterby=FILTERBY(module-name:string=MODULE|category:string=ACLCAT|\
         pattern:pattern=PATTERN)]",
    ),
    takes("config|get", "parameter:string...").changed(&[("7.0.0", "Takes several patterns.")]),
    takes("config|set", "data{parameter:string value:string}...")
        .changed(&[("7.0.0", "Takes several parameters.")]),
    takes("debug", "").internal(),
    takes("flushall", "[flush-type(async=ASYNC@4.0.0|sync=SYNC@6.2.0)]").changed(&[
        ("4.0.0", "`ASYNC` frees memory in the background."),
        ("6.2.0", "`SYNC` frees memory before it answers."),
    ]),
    takes("flushdb", "[flush-type(async=ASYNC@4.0.0|sync=SYNC@6.2.0)]").changed(&[
        ("4.0.0", "`ASYNC` frees memory in the background."),
        ("6.2.0", "`SYNC` frees memory before it answers."),
    ]),
    takes("info", "[section:string...]").changed(&[("7.0.0", "Takes several sections.")]),
    takes("latency|graph", "event:string"),
    takes("latency|histogram", "[COMMAND:string...]"),
    takes("latency|history", "event:string"),
    takes("latency|reset", "[event:string...]"),
    takes("lolwut", "[version:integer=VERSION]"),
    takes("memory|usage", "key:key [count:integer=SAMPLES]"),
    takes("replicaof", "args(host-port{host:string port:integer}|no-one{no=NO one=ONE})"),
    takes(
        "shutdown",
        "[save-selector(nosave=NOSAVE|save=SAVE)] [now=NOW@7.0.0] [force=FORCE@7.0.0] \
         [abort=ABORT@7.0.0]",
    )
    .changed(&[("7.0.0", "`NOW`, `FORCE` and `ABORT` say how to stop, or not to.")]),
    takes("slaveof", "args(host-port{host:string port:integer}|no-one{no=NO one=ONE})")
        .replaced("5.0.0", "`REPLICAOF`"),
    takes("slowlog|get", "[count:integer]")
        .changed(&[("4.0.0", "Entries show the address and the name of the client.")]),
    takes("swapdb", "index1:integer index2:integer"),
];
