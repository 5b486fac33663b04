//! COMMAND DOCS of connection commands, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes("auth", "[username:string@6.0.0] password:string")
        .changed(&[("6.0.0", "Takes a user name before the password.")]),
    takes("client|caching", "mode(yes=YES|no=NO)"),
    takes(
        "client|kill",
        "filter(old-format:string\"ip:port\"!2.8.12|new-format([client-id:integer=ID@2.8.12]|\
         [client-type=TYPE(normal=normal|master=master@3.2.0|slave=slave|replica=replica@5.0.0|\
         pubsub=pubsub)@2.8.12]|[username:string=USER]|[addr:string=ADDR\"ip:port\"]|\
         [laddr:string=LADDR\"ip:port\"@6.2.0]|[skipme=SKIPME(yes=YES|no=NO)])...)",
    )
    .changed(&[
        ("2.8.12", "Takes filters by name."),
        ("2.8.12", "`ID` filters by client."),
        ("3.2.0", "`TYPE` knows `master`."),
        ("5.0.0", "`TYPE` knows `replica`, another word for `slave`."),
        ("6.2.0", "`LADDR` filters by the server's address."),
    ]),
    takes(
        "client|list",
        "[client-type=TYPE(normal=normal|master=master|replica=replica|pubsub=pubsub)@5.0.0] \
         [client-id:integer=ID...@6.2.0]",
    )
    .changed(&[
        ("2.8.12", "Shows `id`."),
        ("5.0.0", "`TYPE` filters by kind of client."),
        ("6.0.0", "Shows `user`."),
        ("6.2.0", "Shows `laddr`, `redir`, `argv-mem` and `tot-mem`; `ID` filters by client."),
        ("7.0.0", "Shows `resp`, `rbs`, `rbp` and `multi-mem`."),
        ("7.0.3", "Shows `ssub`."),
    ]),
    takes("client|no-evict", "enabled(on=ON|off=OFF)"),
    takes("client|no-touch", "enabled(on=ON|off=OFF)"),
    takes("client|pause", "timeout:integer [mode(write=WRITE|all=ALL)@6.2.0]")
        .changed(&[("6.2.0", "`WRITE` holds back writes alone.")]),
    takes("client|reply", "action(on=ON|off=OFF|skip=SKIP)"),
    takes("client|setinfo", "attr(libname:string=lib-name|libver:string=lib-ver)"),
    takes("client|setname", "connection-name:string"),
    takes(
        "client|tracking",
        "status(on=ON|off=OFF) [client-id:integer=REDIRECT] [prefix:string=PREFIX..+] \
         [BCAST=BCAST] [OPTIN=OPTIN] [OPTOUT=OPTOUT] [NOLOOP=NOLOOP]",
    ),
    takes("client|unblock", "client-id:integer [unblock-type(timeout=TIMEOUT|error=ERROR)]"),
    takes("echo", "message:string"),
    takes(
        "hello",
        "[arguments{protover:integer [auth=AUTH{username:string password:string}] \
         [clientname:string=SETNAME]}]",
    )
    .changed(&[("6.2.0", "Without arguments it only describes the connection.")]),
    takes("ping", "[message:string]"),
    takes("quit", "").replaced("7.2.0", "closing the connection"),
    takes("select", "index:integer"),
];
