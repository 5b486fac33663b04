"""The checks at the end of a run. Each yields what it finds wrong."""

from collections import Counter
from collections.abc import Iterator

from harness.cluster import Member, slot_of
from harness.expectations import Failed, wait_until

from .ledger import Contents, Ledger, read_contents
from .probes import Probe, double_owners, probe_key
from .world import RUNS, SHARDS, World, clock

SHOWN_MAX = 5


def judge_clients(world: World, probes: list[Probe], calm: tuple[float, float]) -> dict[str, list[str]]:
    errors = [error for error in world.errors if calm[0] <= error.at <= calm[1]]
    return {
        "no slot has two writable owners": list(double_owners(probes)),
        "without faults, clients get no error but MOVED": [f"{clock(it.at)} {it.server}: {it.text}" for it in errors],
    }


def judge_data(world: World, ledger: Ledger) -> dict[str, list[str]]:
    contents = {member: read_contents(member) for member in world.cluster.members}
    primaries = world.cluster.primaries()
    probe_keys = {probe_key(run.start) for run in RUNS}
    cells = {
        cell: value for it in primaries for cell, value in contents[it].cells.items() if cell.key not in probe_keys
    }
    lists = {key: elements for it in primaries for key, elements in contents[it].lists.items()}
    lost_confirmed = []
    lost_otherwise = []
    damaged = list(ledger.wrong_lists(lists))
    for write, complaint in ledger.wrong_cells(cells):
        if write and write.is_confirmed:
            lost_confirmed.append(complaint)
        elif write and not write.is_preloaded:
            lost_otherwise.append(complaint)
        else:
            damaged.append(complaint)
    return {
        "no write that WAIT has confirmed is lost": lost_confirmed,
        "moves and planned failovers lose no acknowledged write": lost_otherwise,
        "no preloaded data are lost or changed, and nothing is doubled or invented": damaged,
        "each key is on one primary, and DBSIZE counts just these": list(miscounted(primaries, contents)),
        "replicas equal their primaries": list(unequal_replicas(world, primaries, contents)),
    }


def miscounted(primaries: list[Member], contents: dict[Member, Contents]) -> Iterator[str]:
    holders = Counter(key for primary in primaries for key in contents[primary].keys)
    yield from (f"{key} of slot {slot_of(key)} is on {count} primaries" for key, count in holders.items() if count > 1)
    for member, content in contents.items():
        if complaint := wrong_size(member, len(content.keys)):
            yield complaint


def wrong_size(member: Member, keys: int) -> str | None:
    # DBSIZE counts an expired key until the server has come across it.
    try:
        wait_until(lambda: int(member.text("DBSIZE")) == keys, "DBSIZE is right", seconds=10)
    except Failed:
        return f"{member} has {keys} keys, but DBSIZE is {member.text('DBSIZE')}"
    return None


def unequal_replicas(world: World, primaries: list[Member], contents: dict[Member, Contents]) -> Iterator[str]:
    if sorted(map(world.shard_of, primaries)) != list(range(SHARDS)):
        yield f"the primaries are {', '.join(map(str, primaries))}, not one of each shard"
    for primary in primaries:
        original = contents[primary]
        for replica in world.partners_of(primary):
            copy = contents[replica]
            keys = {cell.key for cell, _ in original.cells.items() ^ copy.cells.items()}
            keys |= {key for key, elements in original.lists.items() if copy.lists.get(key) != elements}
            yield from (f"{key} of slot {slot_of(key)} differs between {primary} and {replica}" for key in sorted(keys))


def report(world: World, findings: dict[str, list[str]]) -> bool:
    """Prints some complaints, and writes all into the journal. Returns whether there is none."""
    for check, complaints in findings.items():
        world.say(f"FAILED ({len(complaints)}): {check}" if complaints else f"ok: {check}")
        for number, complaint in enumerate(complaints):
            show = world.say if number < SHOWN_MAX else world.note
            show(f"  {complaint}")
    return not any(findings.values())
