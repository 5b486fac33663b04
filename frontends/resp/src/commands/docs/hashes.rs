//! COMMAND DOCS of the commands on hashes, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes("hdel", "key:key field:string..."),
    takes("hexists", "key:key field:string"),
    takes("hget", "key:key field:string"),
    takes("hgetall", "key:key"),
    takes("hincrby", "key:key field:string increment:integer"),
    takes("hincrbyfloat", "key:key field:string increment:double"),
    takes("hkeys", "key:key"),
    takes("hlen", "key:key"),
    takes("hmget", "key:key field:string..."),
    takes("hmset", "key:key data{field:string value:string}...").replaced("4.0.0", "`HSET`"),
    takes("hrandfield", "key:key [options{count:integer [withvalues=WITHVALUES]}]"),
    takes("hscan", "key:key cursor:integer [pattern:pattern=MATCH] [count:integer=COUNT]"),
    takes("hset", "key:key data{field:string value:string}..."),
    takes("hsetnx", "key:key field:string value:string"),
    takes("hstrlen", "key:key field:string"),
    takes("hvals", "key:key"),
];
