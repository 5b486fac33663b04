"""Wrong parts of the spec of a single node, which must hold up nothing else."""

from harness.expectations import expect, passed, wait_until
from parts.kubernetes.api import Object

from .node_ledger import Ledger, failing_with
from .nodes import KIND, SMALL
from .resources import STEP_SECONDS, Resource, new_namespace
from .setbacks import FOUR_GIB
from .shapes import VOLUME, avoiding, machines_of
from .trial import Trial, in_bucket

SINGLE: Object = SMALL | {"count": 1, "replicas": 1}


def run(trial: Trial) -> None:
    ledger = Ledger(Resource(KIND, new_namespace("node-setbacks"), "orders"), trial.node)
    create(ledger)
    change_users_beside_wrong_ones(ledger)
    restore_under_the_old_name(ledger)
    ledger.cluster.delete()


def create(ledger: Ledger) -> None:
    cluster = ledger.cluster
    cluster.set_secret("billing", {"key": "secret"})
    pods = {"volumes": [VOLUME], "affinity": avoiding("node1", "node3")}
    cluster.create(SINGLE | {"pods": pods, "config": SMALL["config"] | {"range-bytes": FOUR_GIB}})
    cluster.await_ready()
    ledger.await_service()
    expect(machines_of(cluster) == ["node2"], f"the pod is on {machines_of(cluster)}")
    content = cluster.kubectl("exec", min(cluster.pods()), "--", "cat", f"{VOLUME['mountPath']}/key")
    expect(content == "secret", f"the file has {content!r}")
    passed("a single node has its affinity, a further volume, and an option of more than 32 bits")


def user_of(name: str) -> Object:
    return {"name": name, "tokenSecret": {"name": name, "key": "token"}, "write": ["/user/"]}


def change_users_beside_wrong_ones(ledger: Ledger) -> None:
    cluster = ledger.cluster
    names = ["orphan", "removed", "rotated"]
    for name in names:
        cluster.set_secret(name, {"token": f"old-{name}"})
    cluster.change(users=[user_of(name) for name in names])
    cluster.await_ready()
    cluster.kubectl("delete", "secret", "orphan")
    cluster.set_secret("rotated", {"token": "new"})
    cluster.set_secret("twin", {"token": "old-orphan"})
    cluster.change(users=[user_of("orphan"), user_of("rotated"), user_of("twin") | {"write": []}])
    for words in ("the Secret orphan does not exist", "the user twin shares a token"):
        cluster.await_condition("Stalled", words)
    wait_until(lambda: "not loaded" not in cluster.condition("Ready")["message"], "the users are loaded", 120, pause=1)
    for token in ("new", "old-orphan"):
        ledger.cli("set", "a", "1", token=token)
    for token in ("old-removed", "old-rotated"):
        with failing_with("token"):
            ledger.cli("set", "a", "1", token=token)
    passed("a missing Secret and a shared token hold up no other user")


def restore_under_the_old_name(ledger: Ledger) -> None:
    cluster = ledger.cluster
    cluster.delete()
    wait_until(lambda: not cluster.pods(), "the pod is gone", STEP_SECONDS, pause=1)
    cluster.create(SINGLE | {"restore": {"backup": {"name": "monday", "location": in_bucket("none")}}})
    cluster.await_condition("Stalled", "nothing is restored from the backup monday")
    cluster.change(restore=None)
    cluster.await_ready()
    ledger.await_service()
    expect(ledger.cli("get", "a").strip() == "1", "the key is gone")
    passed("a restore onto the retained volume is reported, and can be taken back")
