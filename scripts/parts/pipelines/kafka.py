"""Deliveries to Kafka."""

import json
import ssl
import time

from harness.expectations import expect, passed, wait_until
from harness.server import Server

from .common import FEED, Bench, Orders, await_info, entries, info
from .gateway import PASSWORD, USER, Gateway
from .mock_cluster import MockCluster

BROKERS = 3
PARTITIONS = 7
# Error codes of Kafka's protocol.
NOT_LEADER_OR_FOLLOWER = 6
REQUEST_TIMED_OUT = 7
MESSAGE_TOO_LARGE = 10
NOT_ENOUGH_REPLICAS = 19


def check_delivery(bench: Bench) -> None:
    kafka = MockCluster(bench.cache, BROKERS)
    with bench.serving(f"topic=kafka:{kafka.addresses}/orders?timeout_ms=5000") as server:
        orders = Orders(server, bench.dice)
        server.ask("PIPELINE.CREATE", "p", "FROM", FEED, "TO", "SINK", "topic", "BATCH", 50, "BACKOFF", 100)
        orders.write(100)
        await_info(server, "p", "error", "the topic orders does not exist")
        for topic in (b"orders", b"reference"):
            kafka.control("topic_create", topic, PARTITIONS, BROKERS)
        for round_ in range(bench.rounds):
            orders.write(300)
            disturb(bench, kafka, server, orders, round_)
        await_info(server, "p", "lag", "0")
        records = kafka.consume("orders", PARTITIONS)
        repeated = orders.check(json.loads(record.value()) for record in records)
        passed(f"Kafka has all {len(orders.keys)} changes in the order of their keys, and {repeated} again")

        kafka.produce("reference", set(orders.keys))
        partitions = {record.key(): record.partition() for record in kafka.consume("reference", PARTITIONS)}
        for record in records:
            message = json.loads(record.value())
            expect(record.key().decode() == message["fields"]["key"], f"{message} has the key {record.key()}")
            expect(record.headers() == [("ferrokit-id", message["id"].encode())], f"headers: {record.headers()}")
            expect(record.partition() == partitions[record.key()], f"{record.key()} is in another partition")
        passed("keys, headers and partitions are those of librdkafka's murmur2")

        server.ask("PIPELINE.ALTER", "p", "DEADLETTER", "dead")
        kafka.fail_produce(MESSAGE_TOO_LARGE)
        orders.write(1)
        await_info(server, "p", "failed", "1")
        expect("MessageTooLarge" in entries(server, "dead")[0]["error"], f"{entries(server, 'dead')}")
        passed("a message that is too large becomes a dead letter")


def disturb(bench: Bench, kafka: MockCluster, server: Server, orders: Orders, round_: int) -> None:
    """The pipeline is at work meanwhile."""
    if round_ % 3 == 0:
        for partition in range(PARTITIONS):
            kafka.control("partition_set_leader", b"orders", partition, bench.dice.randint(1, BROKERS))
        kafka.fail_produce(NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS, REQUEST_TIMED_OUT)
        orders.write(100)
    elif round_ % 3 == 1:
        delivered = info(server, "p")["delivered"]
        orders.write(300)
        wait_until(lambda: info(server, "p")["delivered"] != delivered, "the pipeline gets on", pause=0)
        time.sleep(bench.dice.random() / 100)
        server.kill()
        server.start()
    else:
        kafka.control("broker_set_down", -1)
        orders.write(100)
        await_info(server, "p", "state", "stalled")
        kafka.control("broker_set_up", -1)
    await_info(server, "p", "lag", "0")


def check_partitions(bench: Bench) -> None:
    kafka = MockCluster(bench.cache, BROKERS)
    kafka.control("topic_create", b"orders", PARTITIONS, BROKERS)
    with bench.serving(f"topic=kafka:{kafka.addresses}/orders") as server:
        server.ask("CDC.CREATE", FEED, "PREFIX", "order:")
        server.ask("PIPELINE.CREATE", "p", "FROM", FEED, "TO", "SINK", "topic", "PAUSED")
        for number in range(50):
            server.ask("HSET", f"order:flushed:{number}", "state", "old")
        server.ask("FLUSHDB")
        for number in range(50):
            server.ask("HSET", f"order:draft:{number}", "state", "paid")
            server.ask("RENAME", f"order:draft:{number}", f"order:{number}")
        kafka.fail_produce(NOT_LEADER_OR_FOLLOWER, NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS, NOT_LEADER_OR_FOLLOWER)
        server.ask("PIPELINE.RESUME", "p")
        await_info(server, "p", "lag", "0")
        copies: list[dict[str, str | None]] = [{} for _ in range(PARTITIONS)]
        for record in kafka.consume("orders", PARTITIONS):
            copy = copies[record.partition()]
            fields = json.loads(record.value())["fields"]
            if fields["op"] == "t":
                copy.clear()
            elif fields["op"] == "d":
                copy.pop(fields["key"], None)
            elif fields["op"] != "m":
                copy[fields["key"]] = fields.get("after.state")
        united = {key: state for copy in copies for key, state in copy.items()}
        expect(united == {f"order:{number}": "paid" for number in range(50)}, f"the consumers have {united}")
        passed("the consumer of each partition has its keys, after a flush and renames")


def check_compaction(bench: Bench) -> None:
    kafka = MockCluster(bench.cache, BROKERS)
    kafka.control("topic_create", b"orders", PARTITIONS, BROKERS)
    with bench.serving(f"topic=kafka:{kafka.addresses}/orders") as server:
        server.ask("CDC.CREATE", FEED, "PREFIX", "order:")
        server.ask("PIPELINE.CREATE", "p", "FROM", FEED, "TO", "SINK", "topic", "WHOLE", "YES")
        for field in "item", "state":
            for number in range(50):
                server.ask("HSET", f"order:{number}", field, number)
        server.ask("DEL", *(f"order:{number}" for number in range(25, 50)))
        server.ask("XLEN", FEED)
        await_info(server, "p", "lag", "0")
        compacted = {record.key().decode(): record.value() for record in kafka.consume("orders", PARTITIONS)}
        rows = {key: json.loads(value)["fields"] for key, value in compacted.items() if value is not None}
        found = {key: (row.get("after.item"), row.get("after.state")) for key, row in rows.items()}
        expect(found == {f"order:{it}": (str(it), str(it)) for it in range(25)}, f"a compacted topic has {found}")
        passed("the last record of each key has its whole value, or is a tombstone")


def check_security(bench: Bench) -> None:
    kafka = MockCluster(bench.cache, 1)
    kafka.control("topic_create", b"orders", 1, 1)
    certificate, key = bench.certificate("client")
    tls = bench.tls_context("broker")
    tls.load_verify_locations(certificate)
    tls.verify_mode = ssl.CERT_REQUIRED
    gateway = Gateway(tls, kafka.addresses)
    kafka.control("broker_set_host_port", 1, b"localhost", gateway.port)
    password = bench.work / "password"
    password.write_text("a wrong one\n")
    place = f"kafka:localhost:{gateway.port}/orders?tls=yes&cert_file={certificate}&key_file={key}"
    place += f"&user={USER.decode()}&password_file={password}"
    mechanisms = ["plain", "scram-sha-256", "scram-sha-512"]
    sinks = [f"{name}={place}&sasl={name}&ca_file={bench.work}/broker.pem" for name in mechanisms]
    with bench.serving(*sinks, f"stranger={place}&sasl=plain&ca_file={certificate}") as server:
        server.ask("XADD", "in", "*", "field", "value")
        for name in [*mechanisms, "stranger"]:
            server.ask("PIPELINE.CREATE", name, "FROM", "in", "TO", "SINK", name, "BACKOFF", 100)
        for name in [*mechanisms, "stranger"]:
            await_info(server, name, "state", "stalled")
            error = info(server, name)["error"]
            expect(("certificate" if name == "stranger" else "SaslAuthenticationFailed") in error, error)
        password.write_bytes(PASSWORD + b"\n")
        for name in mechanisms:
            await_info(server, name, "delivered", "1")
        expect(info(server, "stranger")["delivered"] == "0", "a broker of another authority has got a message")
        passed("Kafka by TLS with a client's certificate, with each mechanism of SASL, and with a new password")

        for name in mechanisms[1:]:
            server.ask("PIPELINE.DROP", name)
        gateway.throttle_ms = 500
        start = time.monotonic()
        for delivered in range(2, 5):
            server.ask("XADD", "in", "*", "field", "value")
            await_info(server, "plain", "delivered", str(delivered))
        expect(time.monotonic() - start >= 1, "the pipeline has not paused")
        requests = gateway.produce_requests
        expect(requests == len(mechanisms) + 3, f"the broker has got {requests} requests")
        passed("a broker that throttles gets a pause, and no record again")
