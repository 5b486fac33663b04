"""The smallest cluster while machines are drained and lost, with and without the operator."""

import urllib.error
from http import HTTPStatus

from harness.expectations import expect, wait_until
from parts.kubernetes import api, nodes

from . import installation
from .clients import Client, Ledger
from .resources import STEP_SECONDS, Resource, new_namespace
from .servers import primaries
from .trial import SMALLEST_CLUSTER, Trial


def run(trial: Trial) -> None:
    cluster = Resource("FerrokitCluster", new_namespace("machines"), "small")
    cluster.create(SMALLEST_CLUSTER)
    cluster.await_ready()
    ledger = Ledger(cluster, trial.redis_py)
    drain(cluster, ledger)
    lose_machine_without_operator(cluster, ledger)
    with installation.killed_at_random(trial.chance):
        change_replicas(cluster, ledger)
    with_retained_volumes(cluster, ledger)
    cluster.delete()


def machine_of_primary(cluster: Resource) -> str:
    return str(cluster.pods()[primaries(cluster)[0]["pod"]]["spec"]["nodeName"])


def may_evict(cluster: Resource, pod: str) -> bool:
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    try:
        api.create(f"/api/v1/namespaces/{cluster.namespace}/pods/{pod}/eviction?dryRun=All", eviction)
    except urllib.error.HTTPError as error:
        expect(error.code == HTTPStatus.TOO_MANY_REQUESTS, str(error))
        return False
    return True


def drain(cluster: Resource, ledger: Ledger) -> None:
    machine = machine_of_primary(cluster)
    with ledger.planned("the primary's machine is drained, and the budget protects the other pods"):
        api.kubectl("drain", machine, "--delete-emptydir-data")
        others = [name for name, pod in cluster.pods().items() if api.is_ready(pod)]
        expect(len(others) == 2 and not any(may_evict(cluster, pod) for pod in others), f"{others} may be evicted")
        api.kubectl("uncordon", machine)
        cluster.await_replacement(set(), 3)
        wait_until(lambda: may_evict(cluster, others[0]), "the next pod may be evicted", pause=1)


def lose_machine_without_operator(cluster: Resource, ledger: Ledger) -> None:
    machine = machine_of_primary(cluster)
    installation.install("replicas=0")
    wait_until(lambda: not api.get(installation.PODS)["items"], "the operator is gone", pause=1)
    with ledger.writing("without the operator, the cluster outlives its primary's machine, and gets a deleted pod back"):
        nodes.stop(machine)
        wait_until(lambda: Client(cluster).ask_all("a", [["SET", "a", 1]]), "a replica has taken over", 120, pause=1)
        nodes.start(machine)
        wait_until(lambda: Client(cluster).write("a"), "the former primary follows", STEP_SECONDS, pause=1)
        cluster.kubectl("delete", "pod", primaries(cluster)[0]["pod"])
        wait_until(lambda: Client(cluster).write("a"), "the pod is back", STEP_SECONDS, pause=1)
    installation.install()


def change_replicas(cluster: Resource, ledger: Ledger) -> None:
    with ledger.planned("replicas are added, one too many for the machines, and removed"):
        cluster.change(replicas=3)
        cluster.await_condition("Stalled", "no machine fits")
        for replicas, roles in ((2, ["primary", "replica", "replica"]), (1, ["primary", "replica", "witness"])):
            cluster.change(replicas=replicas)
            cluster.await_ready()
            servers = cluster.status()["servers"]
            expect(sorted(server["role"] for server in servers) == roles, str(servers))
            machines = {pod["spec"]["nodeName"] for pod in cluster.pods().values()}
            expect(len(machines) == 3, f"the three voters are on {machines}")


def with_retained_volumes(cluster: Resource, ledger: Ledger) -> None:
    cluster.delete()
    cluster.create(SMALLEST_CLUSTER | {"restore": {"backup": {"name": "must-not-be-used"}}})
    cluster.await_condition("Stalled", "nothing is restored")
    cluster.change(restore=None)
    cluster.await_ready()
    with ledger.planned("a new resource continues with the volumes of a deleted one"):
        expect(len(cluster.parts("persistentvolumeclaims")) == 3, "there are further volumes")
