"""Installs the operator by its chart, and kills it at random."""

import contextlib
import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from harness.expectations import wait_until
from harness.process import run
from harness.project import ROOT
from parts.kubernetes import api

from . import processes

CHART = ROOT / "packaging/helm/ferrokit-operator"
NAMESPACE = "ferrokit-system"
RELEASE = "ferrokit-operator"
PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
LEASE = f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases/{RELEASE}"
IMAGE = "ferrokit-operator:v1"
OLD_TAG = "v0"
OLD_IMAGE = f"ferrokit-operator:{OLD_TAG}"
LIFETIME_SECONDS = (1, 30)


def install(*values: str) -> None:
    """Also changes an installation. Each value is NAME=VALUE."""
    options = ["--namespace", NAMESPACE, "--create-namespace", "--wait", "--reset-values"]
    options += [f"--set={value}" for value in ("image.tag=v1", *values)]
    run("helm", "upgrade", "--install", RELEASE, CHART, *options, seconds=300)


def leader() -> str:
    """The name of the pod that has the lease."""
    return str(api.get(LEASE)["spec"].get("holderIdentity", ""))


@contextlib.contextmanager
def killed_at_random(chance: random.Random) -> Iterator[None]:
    is_over = threading.Event()

    def keep_killing() -> int:
        count = 0
        while not is_over.wait(chance.uniform(*LIFETIME_SECONDS)):
            kill_leader()
            count += 1
        return count

    await_leader()
    with ThreadPoolExecutor() as pool:
        kills = pool.submit(keep_killing)
        try:
            yield
        finally:
            is_over.set()
    print(f"the operator was killed {kills.result()} times", flush=True)


def kill_leader() -> None:
    pod = leader()
    processes.kill(pod)
    # This spares the run the kubelet's growing pauses, and the rest of the lease.
    api.delete(LEASE)
    api.delete(f"{PODS}/{pod}")
    await_leader()


def await_leader() -> None:
    wait_until(lambda: processes.of_pod(leader()), "an operator has the lease", seconds=300, pause=1)
