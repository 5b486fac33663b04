"""TS.ADD beside SET, and the size of a sample."""

import itertools
import random
from collections.abc import Iterator

from redis_cluster import as_list
from redis_peers import as_bytes

from .setting import Server, Setting, check
from .table import Amount, Rates, Row

SERIES = 1_000
SAMPLES_A_ROUND = 200
SAMPLES_OF_LONG_SERIES = 100_000
START_MS = 1_700_000_000_000
INTERVAL_MS = 10_000
# The standard deviation of a step.
STEP_HUNDREDTHS = 10

Sample = tuple[int, str]


def gauge(seed: int) -> Iterator[Sample]:
    """A random walk with two decimals, at a regular interval."""
    steps = random.Random(seed)
    hundredths = 5_000
    for time in itertools.count(START_MS, INTERVAL_MS):
        hundredths += round(steps.gauss(0, STEP_HUNDREDTHS))
        yield time, f"{hundredths / 100:.2f}"


class Gauges:
    """Each request goes to another key than the one before."""

    def __init__(self, server: Server, count: int, samples_a_round: int) -> None:
        self.server = server
        self.samples_a_round = samples_a_round
        self.gauges = {f"gauge:{number}": gauge(number) for number in range(count)}

    def next_samples(self) -> list[tuple[str, int, str]]:
        return [(key, *next(samples)) for _ in range(self.samples_a_round) for key, samples in self.gauges.items()]

    def add(self, _: int) -> float:
        samples = self.next_samples()
        rate, replies = self.server.measure([("TS.ADD", *sample) for sample in samples])
        check("TS.ADD", replies, [b"%d" % time for _, time, _ in samples])
        return rate

    def set(self, _: int) -> float:
        samples = self.next_samples()
        rate, replies = self.server.measure([("SET", key, value) for key, _, value in samples])
        check("SET", replies, [b"OK"] * len(samples))
        return rate


def sizes(server: Server, count: int) -> Iterator[Row]:
    samples = list(itertools.islice(gauge(0), count))
    for start in range(0, count, 1_000):
        server.connections[0].ask_all([("TS.ADD", "long", *sample) for sample in samples[start : start + 1_000]])
    pairs = map(as_list, as_list(server.ask(["TS.RANGE", "long", "-", "+"])))
    stored = [(int(as_bytes(time)), float(as_bytes(value))) for time, value in pairs]
    check("TS.RANGE", [stored], [[(time, float(value)) for time, value in samples]])
    info = as_list(server.ask(["TS.INFO", "long"]))
    usage = int(as_bytes(info[info.index(b"memoryUsage") + 1]))
    yield Amount("bytes for a sample of a gauge, by TS.INFO", usage / count, most=2)
    yield Amount("the same, by the length of DUMP", len(as_bytes(server.ask(["DUMP", "long"]))) / count)


def rows(setting: Setting) -> Iterator[Row]:
    # No series gets two samples in a wave, whose order is open.
    count = max(SERIES, setting.wave)
    series = Gauges(setting.ferrokit(), count, setting.scaled(SAMPLES_A_ROUND))
    strings = Gauges(setting.ferrokit(), count, setting.scaled(SAMPLES_A_ROUND))
    series.server.load([("TS.CREATE", key) for key in series.gauges])
    strings.server.load([("SET", key, 0) for key in strings.gauges])
    series.server.rest()
    strings.server.rest()
    rates = setting.take_turns("samples", {"TS.ADD": series.add, "SET": strings.set})
    yield Rates("TS.ADD", rates["TS.ADD"], "ferrokit's SET", rates["SET"], 0.7)
    yield from sizes(series.server, setting.scaled(SAMPLES_OF_LONG_SERIES, 10_000))
