"""A single pod with further volumes and an affinity, which grows and shrinks, and the service of its primary."""

import signal

from harness.expectations import expect, passed, wait_until
from parts.kubernetes.api import Object

from . import processes
from .clients import Client, Ledger
from .installation import killed_at_random
from .manual import refusal
from .resources import STEP_SECONDS, Resource, new_namespace
from .servers import primaries
from .trial import NEWEST_CLUSTER, Trial, in_bucket

SINGLE: Object = NEWEST_CLUSTER | {"replicas": 0}
VOLUME: Object = {"name": "data", "mountPath": "/run/secrets/billing", "secret": {"secretName": "billing"}}
# No pipeline uses it, but a server does not start without the file.
SINK = "billing=webhook:https://billing.invalid/events?secret_file=/run/secrets/billing/key"


def run(trial: Trial) -> None:
    cluster = Resource("FerrokitCluster", new_namespace("shapes"), "dev")
    ledger = Ledger(cluster, trial.redis_py)
    create_a_single_pod(cluster)
    keep_it_over_changes(cluster)
    with killed_at_random(trial.chance):
        grow(cluster, ledger)
    follow_the_primary(cluster, ledger)
    with killed_at_random(trial.chance):
        shrink(cluster, ledger)
        restore_a_single_pod(cluster, ledger)
    cluster.delete()


def avoiding(*machines: str) -> Object:
    rule = {"key": "kubernetes.io/hostname", "operator": "NotIn", "values": machines}
    terms = {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}


def machines_of(cluster: Resource) -> list[str]:
    return [pod["spec"]["nodeName"] for pod in cluster.pods().values()]


def create_a_single_pod(cluster: Resource) -> None:
    cluster.set_secret("billing", {"key": "c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0"})
    pods = {"volumes": [VOLUME], "affinity": avoiding("node1", "node2"), "spread": "BestEffort"}
    cluster.create(SINGLE | {"pods": pods, "config": {"pipeline-sinks": SINK}, "primaryService": True})
    cluster.await_ready()
    expect(machines_of(cluster) == ["node3"], f"the pods are on {machines_of(cluster)}")
    wait_until(lambda: Client(cluster).write("first") is not None, "the service leads to the pod")
    passed("a single pod runs where its affinity says, with the Secret of a sink")


def keep_it_over_changes(cluster: Resource) -> None:
    with refusal("only a single shard can do without replicas"):
        cluster.change(shards=2)
    with refusal("the operator uses /data and /etc/ferrokit itself"):
        cluster.change(pods={"volumes": [VOLUME | {"mountPath": "/data/db"}]})
    uids = cluster.pod_uids()
    cluster.change(pods={"volumes": [VOLUME | {"secrte": {}}]})
    cluster.await_condition("Stalled", "secrte")
    expect(cluster.pod_uids() == uids, "the pod has restarted")
    cluster.change(pods={"volumes": [VOLUME], "affinity": avoiding("node1")})
    cluster.await_replacement(uids, 1)
    uids = cluster.pod_uids()
    cluster.kubectl("delete", "pvc", primaries(cluster)[0]["volume"], "--wait=false")
    cluster.await_replacement(uids, 1)
    wait_until(lambda: not Client(cluster).missing(["first"]), "the key is there", pause=1)
    passed("it refuses wrong volumes, and keeps its data over a restart and a move to another volume")


def grow(cluster: Resource, ledger: Ledger) -> None:
    with ledger.planned("it gets a replica and a witness"):
        cluster.change(replicas=1)
        cluster.await_replacement(set(), 3)
    expect("node1" not in machines_of(cluster), f"the pods are on {machines_of(cluster)}")


def follow_the_primary(cluster: Resource, ledger: Ledger) -> None:
    service = f"{cluster.name}-primary.{cluster.namespace}.svc.cluster.local"

    def writer() -> str:
        """The pod that takes the write of a client without cluster support."""
        with Client(cluster).connect(service) as connection:
            connection.ask("SET", "plain", 1)
            myself = next(it for it in connection.text("CLUSTER", "NODES").splitlines() if "myself" in it)
        return myself.split()[1].partition(".")[0]

    def leads_to(pod: str) -> bool:
        return all(writer() == pod for _ in range(10))

    first = primaries(cluster)[0]["pod"]
    second = next(it["pod"] for it in cluster.status()["servers"] if it["role"] == "replica")
    expect(leads_to(first), "the service leads elsewhere")
    with ledger.writing("the service of the primary follows a planned failover, and the loss of a pod"):
        Client(cluster).ask_on(cluster.host_of(second), [["CLUSTER", "FAILOVER"]])
        wait_until(lambda: leads_to(second), "the service leads to the former replica", pause=1)
        cluster.await_ready()
        processes.kill(second, by=signal.SIGSTOP)
        wait_until(lambda: leads_to(first), "the service leads to the successor", 120, pause=1)
        processes.kill(second)
        cluster.await_replacement(set(), 3)
    cluster.change(primaryService=False)
    cluster.await_ready()
    expect(len(cluster.parts("services")) == 2, "the service is left")


def shrink(cluster: Resource, ledger: Ledger) -> None:
    with ledger.planned("it becomes a single pod again"):
        cluster.change(replicas=0)
        cluster.await_replacement(set(), 1)
    wait_until(lambda: len(cluster.parts("persistentvolumeclaims")) == 1, "one volume is left", STEP_SECONDS, pause=1)


def restore_a_single_pod(cluster: Resource, ledger: Ledger) -> None:
    backup = Resource("FerrokitBackup", cluster.namespace, "monday")
    backup.create({"cluster": {"name": cluster.name}, "destination": in_bucket(cluster.namespace)})
    backup.await_ready()
    copy = Resource(cluster.kind, cluster.namespace, "copy")
    copy.create(SINGLE | {"restore": {"backup": {"name": backup.name}}})
    copy.await_ready()
    wait_until(lambda: not Client(copy).missing(["first", *ledger.confirmed]), "the copy has all keys", pause=1)
    copy.delete()
    passed("a single pod is backed up, and restored into another")
