//! What a service does with redis-rs, from several threads and in both protocols.

use std::collections::HashMap;
use std::thread;

use redis::streams::{
    StreamInfoGroupsReply, StreamPendingReply, StreamReadOptions, StreamReadReply,
};
use redis::{Client, Commands, Connection, Direction, RedisResult, Script};

const THREADS: usize = 4;
const ROUNDS: usize = 50;
const TOTAL: usize = THREADS * ROUNDS;

type Case = fn(&Client, &mut Connection) -> RedisResult<()>;

/// Has every thread take numbers; together they must get each one below `TOTAL` once.
fn take_each_once(client: &Client, take: impl Fn(&mut Connection) -> RedisResult<usize> + Sync) {
    let work = || -> Vec<usize> {
        let mut con = client.get_connection().unwrap();
        (0..ROUNDS).map(|_| take(&mut con).unwrap()).collect()
    };
    let mut taken: Vec<usize> = thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    taken.sort_unstable();
    assert_eq!(taken, (0..TOTAL).collect::<Vec<usize>>());
}

fn hashes(_: &Client, con: &mut Connection) -> RedisResult<()> {
    let fields: Vec<(String, usize)> = (0..1000).map(|n| (format!("item:{n}"), n)).collect();
    redis::pipe()
        .atomic()
        .hset_multiple("stock", fields.as_slice())
        .expire("stock", 600)
        .exec(con)?;
    let found: HashMap<String, usize> = con.hgetall("stock")?;
    assert_eq!(found, fields.into_iter().collect::<HashMap<String, usize>>());
    let ttl: i64 = con.ttl("stock")?;
    assert!((1..=600).contains(&ttl));
    Ok(())
}

fn leaderboard(_: &Client, con: &mut Connection) -> RedisResult<()> {
    let mut pipe = redis::pipe();
    for n in 0..1000_u32 {
        pipe.zincr("board", n % 500, f64::from(n) / 4.0);
    }
    pipe.exec(con)?;
    let best: Vec<(u32, f64)> = con.zrevrange_withscores("board", 0, 1)?;
    assert_eq!(best, [(499, 374.5), (498, 374.0)]);
    let rank: Option<usize> = con.zrevrank("board", "0")?;
    assert_eq!(rank, Some(499));
    Ok(())
}

fn reliable_queue(client: &Client, con: &mut Connection) -> RedisResult<()> {
    thread::scope(|scope| {
        scope.spawn(|| {
            take_each_once(client, |con| {
                let job: usize =
                    con.blmove("jobs", "taken", Direction::Right, Direction::Left, 40.0)?;
                let removed: usize = con.lrem("taken", 1, job)?;
                assert_eq!(removed, 1);
                Ok(job)
            });
        });
        for job in 0..TOTAL {
            let _: usize = con.lpush("jobs", job).unwrap();
        }
    });
    let left: usize = con.exists(vec!["jobs", "taken"])?;
    assert_eq!(left, 0);
    Ok(())
}

fn transactions(client: &Client, _: &mut Connection) -> RedisResult<()> {
    take_each_once(client, |con| {
        redis::transaction(con, &["tickets"], |con, pipe| {
            let next: usize = con.scard("tickets")?;
            let done: Option<(usize,)> = pipe.sadd("tickets", next).query(con)?;
            Ok(done.map(|_| next))
        })
    });
    Ok(())
}

fn scripts(client: &Client, _: &mut Connection) -> RedisResult<()> {
    let script = Script::new(
        "local n = redis.call('SCARD', KEYS[1]); redis.call('SADD', KEYS[1], n); return n",
    );
    take_each_once(client, |con| script.key("seats").invoke(con));
    Ok(())
}

fn stream_groups(client: &Client, con: &mut Connection) -> RedisResult<()> {
    let () = con.xgroup_create_mkstream("orders", "billing", "$")?;
    for n in 0..TOTAL {
        let _: String = con.xadd("orders", "*", &[("n", n)])?;
    }
    take_each_once(client, |con| {
        let consumer = format!("{:?}", thread::current().id());
        let options = StreamReadOptions::default().group("billing", consumer).count(1);
        let reply: StreamReadReply = con.xread_options(&["orders"], &[">"], &options)?;
        let entry = &reply.keys[0].ids[0];
        let _: usize = con.xack("orders", "billing", &[entry.id.as_str()])?;
        Ok(entry.get("n").unwrap())
    });
    let pending: StreamPendingReply = con.xpending("orders", "billing")?;
    assert_eq!(pending.count(), 0);
    let info: StreamInfoGroupsReply = con.xinfo_groups("orders")?;
    assert_eq!((info.groups[0].consumers, info.groups[0].lag), (THREADS, Some(0)));
    Ok(())
}

fn main() -> RedisResult<()> {
    let url = std::env::var("REDIS_URL").expect("REDIS_URL names the server");
    let cases: [(&str, Case); 6] = [
        ("hashes", hashes),
        ("leaderboard", leaderboard),
        ("reliable queue", reliable_queue),
        ("transactions", transactions),
        ("scripts", scripts),
        ("stream groups", stream_groups),
    ];
    for protocol in [2, 3] {
        println!("redis-rs, RESP{protocol}");
        let client = Client::open(format!("{url}?protocol={protocol}"))?;
        let mut con = client.get_connection()?;
        for (name, case) in cases {
            case(&client, &mut con)?;
            println!("  ok {name}");
        }
        redis::cmd("FLUSHDB").exec(&mut con)?;
    }
    Ok(())
}
