"""Installs, grows, restarts and shrinks the chart's clusters in the order of Helm's hooks."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from harness.expectations import Refused, expect, not_checked, wait_until

from .chart import Manifest, of_kind
from .kubelet import ZONE_LABEL, Pod, ServerPod, stop_together
from .release import Release, installed, read_manifests

USERS = """user default off
user shop on >of-shop ~* &* +@all
user copier on >of-copier +psync +replconf +ping
user operator on >of-operator +cluster
"""
SECRETS = {
    ("Secret", "passwords"): {"password": "unused", "copier": "of-copier", "op": "of-operator"},
    ("Secret", "users"): {"users.acl": USERS},
    ("Secret", "peers"): {"secret": "of-peers"},
}
KEYS_AT_FIRST = 30
# Of the pods of `sharded`. Pairing the first four in their order would be wrong.
ZONES = "aabbab"


def launch_hook(release: Release, manifests: list[Manifest], hook: str) -> Pod:
    def has_hook(job: Manifest) -> bool:
        return hook in job["metadata"]["annotations"]["helm.sh/hook"].split(",")

    [job] = filter(has_hook, of_kind(manifests, "Job"))
    pod = Pod(job["metadata"]["name"], job, release.objects, release.work)
    pod.launch()
    return pod


def finish(job: Pod) -> None:
    expect(job.wait_for_end() == 0, f"{job.name} has failed")


def wait_until_ready(pods: list[ServerPod]) -> None:
    for pod in pods:
        wait_until(pod.is_ready, f"{pod.name} is ready")


def upgrade(release: Release, rendering: str, kind: str = "upgrade") -> None:
    """As Helm without --wait, so the second job runs while the pods still change."""
    finish(launch_hook(release, read_manifests(rendering, release.work), f"pre-{kind}"))
    release.apply(rendering)
    count = release.stateful["spec"]["replicas"]
    stop_together(release.pods[count:])
    del release.pods[count:]
    job = launch_hook(release, release.manifests, f"post-{kind}")
    for number in range(len(release.pods), count):
        release.pods.append(release.new_pod(number))
        start(release, number)
    for pod in reversed(release.pods):
        if pod.template != release.stateful["spec"]["template"]:
            pod.stop()
            pod.adopt(release.stateful)
            pod.start()
        wait_until_ready([pod])
    finish(job)


def start(release: Release, number: int) -> None:
    if release.tls:
        release.pods[number].own_labels[ZONE_LABEL] = ZONES[number]
    release.pods[number].start()


def members(release: Release) -> dict[str, list[str]]:
    """The words of each line of CLUSTER NODES, by the host."""
    lines = release.ask(release.pods[0], "CLUSTER NODES").splitlines()
    return {line.split()[1].partition(":")[0]: line.split() for line in lines}


def check_shape(release: Release, shards: int) -> None:
    lines = members(release)
    expect(set(lines) == {pod.host for pod in release.pods}, f"the members are {lines}")
    owners = [words[0] for words in lines.values() if words[8:]]
    expect(len(owners) == shards, f"there are not {shards} shards: {lines}")
    for owner in owners:
        shard = [pod for pod in release.pods if owner in lines[pod.host][:4]]
        expect(len(shard) * shards == len(release.pods), f"{owner} lacks a replica: {lines}")


def check_zones(release: Release) -> None:
    lines = members(release)
    zones = {lines[pod.host][0]: pod.labels[ZONE_LABEL] for pod in release.pods}
    for words in lines.values():
        expect(zones[words[0]] != zones.get(words[3]), f"{words[1]} is in its primary's zone")


def ask_owner(release: Release, request: str) -> str:
    try:
        return release.ask(release.pods[0], request)
    except Refused as error:
        if error.code != "MOVED":
            raise
        host, port = str(error).split()[2].split(":")
        return release.ask_at(host, int(port), request)


@contextmanager
def keeping_writes(release: Release) -> Iterator[None]:
    """Writes before and during the block, and expects all acknowledged keys after it."""
    keys: list[str] = []
    is_over = threading.Event()

    def write() -> None:
        key = f"key-{len(keys)}"
        ask_owner(release, f"SET {key} {key}")
        keys.append(key)

    def keep_writing() -> None:
        while not is_over.wait(0.1):
            # The pod may be restarting.
            with suppress(OSError, Refused):
                write()

    for _ in range(KEYS_AT_FIRST):
        write()
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(keep_writing)
        try:
            yield
        finally:
            is_over.set()
        writer.result()
    lost = [key for key in keys if ask_owner(release, f"GET {key}") != key]
    expect(not lost, f"these keys are lost: {lost}")


def check_sharded(release: Release) -> None:
    release.login = ["shop", "of-shop"]
    release.use_tls("sharded")
    # The first seed comes last.
    for number in reversed(range(len(release.pods))):
        start(release, number)
    # With --wait, Helm runs the job only after this.
    wait_until_ready(release.pods)
    finish(launch_hook(release, release.manifests, "post-install"))
    expect(release.behind("-cluster") == release.pods, "a pod is left out")
    check_shape(release, shards=2)
    check_zones(release)
    with keeping_writes(release):
        first = [pod.process for pod in release.pods]
        upgrade(release, "grown")
        check_shape(release, shards=3)
        check_zones(release)
        upgrade(release, "sharded", "rollback")
        check_shape(release, shards=2)
        expect([pod.process for pod in release.pods] == first, "a change of size restarts pods")
        # The volumes of the removed pods are still there.
        upgrade(release, "regrown")
        check_shape(release, shards=3)
        expect(release.pods[0].process is not first[0], "a change of config restarts no pod")

    # With its replica away, a primary must stay in the service.
    [replica, *_] = [pod for pod in release.pods[1:] if members(release)[pod.host][3] != "-"]
    replica.stop()
    expect(all(pod.is_ready() for pod in release.pods if pod.process), "a pod is no longer ready")


def check_forwarding(release: Release) -> None:
    job = launch_hook(release, release.manifests, "post-install")
    for number in range(len(release.pods)):
        start(release, number)
    finish(job)
    check_shape(release, shards=4)
    for pod in release.pods:
        expect(release.ask(pod, "INCR visits").isdigit(), f"{pod.name} does not forward")

    with keeping_writes(release):
        # The upgrade fails after its first job, and the release goes back to its size.
        finish(launch_hook(release, read_manifests("narrowed", release.work), "pre-upgrade"))
        upgrade(release, "forwarding", "rollback")
        check_shape(release, shards=4)

    stop_together(release.pods[:3])
    drain = launch_hook(release, read_manifests("narrowed", release.work), "pre-upgrade")
    expect(drain.wait_for_end() != 0, "a pod may be removed though it cannot be emptied")
    finish(launch_hook(release, release.manifests, "pre-upgrade"))

    release.apply("unclustered")
    pod = release.new_pod(1)
    pod.launch()
    expect(pod.wait_for_end() != 0, "a shard's volume is taken for a replica")
    expect("belongs to a cluster" in pod.log.read_text(), "the pod does not say why it ends")


def check(work: Path) -> None:
    if not Path("/usr/bin/redis-cli").exists():
        not_checked("the pods of a cluster", "they need Debian's redis-tools, as the image has")
        return
    with installed("sharded", SECRETS, work) as release:
        check_sharded(release)
    with installed("forwarding", {}, work) as release:
        check_forwarding(release)
