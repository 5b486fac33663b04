"""What a web application does with redis-py, from several threads and in both protocols."""

import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import redis
from common import PATIENCE_SECS, URL, check, equal, until

THREADS = 4


def together(work):
    with ThreadPoolExecutor(THREADS) as pool:
        return list(pool.map(work, range(THREADS)))


def sessions_in_hashes(r):
    sessions = {f"session:{n}": {"user": str(n), "cart": "é" * 20 * n} for n in range(200)}
    with r.pipeline() as pipe:
        for key, fields in sessions.items():
            pipe.hset(key, mapping=fields).expire(key, 600).sadd("online", key)
        equal(pipe.execute(), [2, True, 1] * 200)
    equal({key: r.hgetall(key) for key in r.scan_iter("session:*", _type="hash")}, sessions)
    equal(set(r.sscan_iter("online")), set(sessions))
    together(lambda _: [r.hincrby("session:7", "views") for _ in range(50)])
    r.rename("session:7", "session:renewed")
    equal(r.hmget("session:renewed", "user", "views", "other"), ["7", str(50 * THREADS), None])
    assert 0 < r.ttl("session:renewed") <= 600
    r.pexpire("session:199", 50)
    until(lambda: not r.exists("session:199"))
    r.hset("session:199", "user", "new")
    equal((r.hgetall("session:199"), r.ttl("session:199")), ({"user": "new"}, -1))


def leaderboard(r):
    def play(seed):
        dice, scores = random.Random(seed), Counter()
        with r.pipeline(transaction=False) as pipe:
            for _ in range(1000):
                player, points = f"player:{dice.randrange(2000)}", dice.randrange(1, 200) / 2
                scores[player] += points
                pipe.zincrby("board", points, player)
            pipe.execute()
        return scores

    def ranking(key):
        return [tuple(pair) for pair in r.zrevrange(key, 0, -1, withscores=True)]

    scores = sum(together(play), Counter())
    expected = sorted(scores.items(), key=lambda pair: pair[::-1], reverse=True)
    equal(ranking("board"), expected)
    for rank in range(0, len(expected), 97):
        equal(r.zrevrank("board", expected[rank][0]), rank)
    equal(r.zcount("board", "(100", "+inf"), sum(score > 100 for score in scores.values()))
    equal(r.zunionstore("season", {"board": 2, "season": 1}), len(expected))
    equal(r.zremrangebyrank("season", 0, -11), len(expected) - 10)
    equal(ranking("season"), [(player, 2 * score) for player, score in expected[:10]])


def lock(r):
    def count(_):
        for _ in range(25):
            with r.lock("lock", timeout=60, sleep=0.005, blocking_timeout=PATIENCE_SECS):
                r.set("guarded", int(r.get("guarded") or 0) + 1)

    together(count)
    equal(r.get("guarded"), str(25 * THREADS))
    lapsed = r.lock("lock", timeout=0.05)
    assert lapsed.acquire(blocking=False)
    with r.lock("lock", timeout=60, blocking_timeout=PATIENCE_SECS) as held:
        assert held.owned() and not lapsed.owned()
        # As after a restart: the client has to load its scripts again.
        r.script_flush()
        held.extend(600)
        assert r.ttl("lock") > 600
    equal(r.exists("lock"), 0)


def rate_limiter(r):
    admit = r.register_script("""
        local now, window, limit = tonumber(ARGV[1]), 60000, 30
        redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now - window)
        if redis.call('ZCARD', KEYS[1]) >= limit then return 0 end
        redis.call('ZADD', KEYS[1], now, ARGV[2])
        return redis.call('PEXPIRE', KEYS[1], window)
    """)

    def admitted(now):
        def ask(thread):
            return sum(admit(["window"], [now, f"{now}:{thread}:{n}"]) for n in range(20))

        return sum(together(ask))

    equal([admitted(1_700_000_000_000 + ms) for ms in (0, 59_999, 60_000)], [30, 0, 30])


def stream_groups(r):
    def read(consumer):
        reply = r.xreadgroup("billing", consumer, {"orders": ">"}, count=10, block=100)
        if not reply:
            return []
        return reply["orders"][0] if isinstance(reply, dict) else reply[0][1]

    def consume(consumer):
        seen = []
        while True:
            ended = r.exists("all-sent")
            entries = read(consumer)
            if entries:
                equal(r.xack("orders", "billing", *dict(entries)), len(entries))
                seen += entries
            elif ended:
                return seen

    def send(numbers):
        return [(r.xadd("orders", {"n": n}), {"n": str(n)}) for n in numbers]

    r.xgroup_create("orders", "billing", mkstream=True)
    abandoned = send(range(10))
    equal(read("crashed"), abandoned)
    with ThreadPoolExecutor(3) as pool:
        consumers = pool.map(consume, "abc")
        sent = send(range(10, 600))
        r.set("all-sent", 1)
        equal(sorted(sum(consumers, [])), sorted(sent))
    equal(r.xpending("orders", "billing")["consumers"], [{"name": "crashed", "pending": 10}])
    equal(r.xautoclaim("orders", "billing", "a", 0), ["0-0", abandoned, []])
    pending = r.xpending_range("orders", "billing", "-", "+", 100)
    equal([(entry["consumer"], entry["times_delivered"]) for entry in pending], [("a", 2)] * 10)
    equal(r.xack("orders", "billing", *dict(abandoned)), 10)
    [group] = r.xinfo_groups("orders")
    equal((group["pending"], group["entries-read"], group["lag"]), (0, 600, 0))
    equal(r.xtrim("orders", maxlen=50, approximate=False), 550)
    equal(r.xrange("orders"), sent[-50:])


def pipelines_with_watch(r):
    def sell(pipe):
        left = int(pipe.hget("stock", "tickets"))
        pipe.multi()
        pipe.hset("stock", "tickets", left - 1).lpush("sold", left)

    r.hset("stock", "tickets", 25 * THREADS)
    together(lambda _: [r.transaction(sell, "stock") for _ in range(25)])
    equal(r.hget("stock", "tickets"), "0")
    equal(r.lrange("sold", 0, -1), [str(n + 1) for n in range(25 * THREADS)])


def main():
    cases = sessions_in_hashes, leaderboard, lock, rate_limiter, stream_groups, pipelines_with_watch
    for protocol in 2, 3:
        print(f"redis-py {redis.__version__}, RESP{protocol}")
        r = redis.from_url(
            URL, protocol=protocol, decode_responses=True, socket_timeout=PATIENCE_SECS
        )
        equal(int(r.client_info()["resp"]), protocol)
        check(cases, r)
        r.flushdb()
