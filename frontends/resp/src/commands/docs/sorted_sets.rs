//! COMMAND DOCS of the commands on sorted sets, in the notation of `arguments.rs`.

use super::{Docs, takes};

pub(super) const DOCS: &[Docs] = &[
    takes(
        "bzmpop",
        "timeout:double numkeys:integer key:key... where(min=MIN|max=MAX) \
         [count:integer=COUNT]",
    ),
    takes("bzpopmax", "key:key... timeout:double"),
    takes("bzpopmin", "key:key... timeout:double"),
    takes(
        "zadd",
        "key:key [condition(nx=NX|xx=XX)@3.0.2] [comparison(gt=GT|lt=LT)@6.2.0] \
         [change=CH@3.0.2] [increment=INCR@3.0.2] data{score:double member:string}...",
    ),
    takes("zcard", "key:key"),
    takes("zcount", "key:key min:double max:double"),
    takes("zdiff", "numkeys:integer key:key... [withscores=WITHSCORES]"),
    takes("zdiffstore", "destination:key numkeys:integer key:key#1..."),
    takes("zincrby", "key:key increment:integer member:string"),
    takes(
        "zinter",
        "numkeys:integer key:key... [weight:integer=WEIGHTS...] [aggregate=AGGREGATE(sum=SUM|\
         min=MIN|max=MAX)] [withscores=WITHSCORES]",
    ),
    takes("zintercard", "numkeys:integer key:key... [limit:integer=LIMIT]"),
    takes(
        "zinterstore",
        "destination:key numkeys:integer key:key#1... [weight:integer=WEIGHTS...] \
         [aggregate=AGGREGATE(sum=SUM|min=MIN|max=MAX)]",
    ),
    takes("zlexcount", "key:key min:string max:string"),
    takes("zmpop", "numkeys:integer key:key... where(min=MIN|max=MAX) [count:integer=COUNT]"),
    takes("zmscore", "key:key member:string..."),
    takes("zpopmax", "key:key [count:integer]"),
    takes("zpopmin", "key:key [count:integer]"),
    takes("zrandmember", "key:key [options{count:integer [withscores=WITHSCORES]}]"),
    takes(
        "zrange",
        "key:key start:string stop:string [sortby(byscore=BYSCORE|bylex=BYLEX)@6.2.0] \
         [rev=REV@6.2.0] [limit=LIMIT{offset:integer count:integer}@6.2.0] \
         [withscores=WITHSCORES]",
    ),
    takes(
        "zrangebylex",
        "key:key min:string max:string [limit=LIMIT{offset:integer count:integer}]",
    )
    .replaced("6.2.0", "`ZRANGE`"),
    takes(
        "zrangebyscore",
        "key:key min:double max:double [withscores=WITHSCORES@2.0.0] \
         [limit=LIMIT{offset:integer count:integer}]",
    )
    .replaced("6.2.0", "`ZRANGE`"),
    takes(
        "zrangestore",
        "dst:key src:key#1 min:string max:string [sortby(byscore=BYSCORE|bylex=BYLEX)] \
         [rev=REV] [limit=LIMIT{offset:integer count:integer}]",
    ),
    takes("zrank", "key:key member:string [withscore=WITHSCORE]"),
    takes("zrem", "key:key member:string..."),
    takes("zremrangebylex", "key:key min:string max:string"),
    takes("zremrangebyrank", "key:key start:integer stop:integer"),
    takes("zremrangebyscore", "key:key min:double max:double"),
    takes("zrevrange", "key:key start:integer stop:integer [withscores=WITHSCORES]")
        .replaced("6.2.0", "`ZRANGE`"),
    takes(
        "zrevrangebylex",
        "key:key max:string min:string [limit=LIMIT{offset:integer count:integer}]",
    )
    .replaced("6.2.0", "`ZRANGE`"),
    takes(
        "zrevrangebyscore",
        "key:key max:double min:double [withscores=WITHSCORES] [limit=LIMIT{offset:integer \
         count:integer}]",
    )
    .replaced("6.2.0", "`ZRANGE`"),
    takes("zrevrank", "key:key member:string [withscore=WITHSCORE]"),
    takes("zscan", "key:key cursor:integer [pattern:pattern=MATCH] [count:integer=COUNT]"),
    takes("zscore", "key:key member:string"),
    takes(
        "zunion",
        "numkeys:integer key:key... [weight:integer=WEIGHTS...] [aggregate=AGGREGATE(sum=SUM|\
         min=MIN|max=MAX)] [withscores=WITHSCORES]",
    ),
    takes(
        "zunionstore",
        "destination:key numkeys:integer key:key#1... [weight:integer=WEIGHTS...] \
         [aggregate=AGGREGATE(sum=SUM|min=MIN|max=MAX)]",
    ),
];
