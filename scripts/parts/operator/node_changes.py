"""The rarer changes of a FerrokitNodeCluster, and the mistakes of its user."""

import time

from harness.expectations import expect, passed, wait_until
from parts.kubernetes.api import Object

from . import nodes
from .installation import killed_at_random
from .node_ledger import Ledger, failing_with
from .nodes import KIND, SMALL, ZONES, expect_shape
from .resources import STEP_SECONDS, Resource, new_namespace
from .trial import SERVER_IMAGES, Trial, in_bucket

# Long enough for a further step of the operator, if it took one.
WATCH_SECONDS = 6
RESTORE: Object = {"backup": {"name": "none", "location": in_bucket("none")}}
REFUSALS: dict[str, Object] = {
    "replicas must be 1, 3, 5 or 7": {"replicas": 2},
    "count must be at least replicas": {"count": 2},
    "main is the pool": {"pools": [{"name": "main", "count": 1, "roles": ["proxy"]}]},
    "(proxy|storage|controller|coordinator)": {"pools": [{"name": "a", "count": 1, "roles": ["cook"]}]},
    "only one node of a pool in each zone": {"zones": ["a"], "pods": {"spread": "Zones"}},
    "sets these options itself": {"config": {"zone": "a"}},
    "with hyphens": {"config": {"token_file": "a"}},
    "always has the durability sync": {"engineOptions": {"durability": "os"}},
    "commonNames need tls.authClients": {"users": [{"name": "a", "commonNames": ["a"]}]},
    "^/(user|system)/": {"users": [{"name": "a", "read": ["/user/a*"]}]},
    "TLS cannot be turned on": {"tls": {"secretName": "a"}},
    "only a new cluster can be restored": {"restore": RESTORE},
}


def run(trial: Trial) -> None:
    ledger = Ledger(Resource(KIND, new_namespace("changes"), "orders"), trial.node)
    with killed_at_random(trial.chance):
        nodes.create(ledger, {})
        refuse_wrong_specs(ledger.cluster)
        rotate_a_token(ledger)
        take_mistakes_back(ledger)
        delete_a_claim(ledger)
        take_volumes_over(ledger)
        lose_the_majority(ledger)
        reshape(ledger)
    ledger.cluster.delete()


def refuse_wrong_specs(cluster: Resource) -> None:
    for reason, change in REFUSALS.items():
        with failing_with(reason):
            cluster.change(**change)
    passed(f"{len(REFUSALS)} wrong changes are refused with their reasons")


def rotate_a_token(ledger: Ledger) -> None:
    cluster = ledger.cluster
    uids = cluster.pod_uids()
    user = {"name": "j.doe", "tokenSecret": {"name": "doe", "key": "token"}, "write": [r"/user/\x02doe/"]}
    key = r"\x02doe/a"
    with ledger.writing("a user is added, and gets another token, without a restart"):
        cluster.set_secret("doe", {"token": "old"})
        cluster.change(users=[user])
        cluster.await_ready()
        for pod in cluster.pods():
            ledger.cli("set", key, "1", token="old", host=cluster.host_of(pod))
        with failing_with("lacks the right read"):
            ledger.cli("get", key, token="old")
        cluster.set_secret("doe", {"token": "new"})
        host = cluster.host_of(min(cluster.pods()))
        wait_until(lambda: ledger.cli("clear", key, token="new", host=host) == "", "the new token works", 120, pause=1)
        with failing_with("token"):
            ledger.cli("clear", key, token="old", host=host)
        expect(cluster.pod_uids() == uids, "a pod has restarted")


def take_mistakes_back(ledger: Ledger) -> None:
    cluster = ledger.cluster
    uids = cluster.pod_uids()
    with ledger.writing("a wrong option and a wrong image stop after one pod, and are taken back"):
        cluster.change(config={"colour": "red"})
        cluster.await_condition("Stalled", "colour: unknown option")
        cluster.change(config={"colour": None}, image=SERVER_IMAGES[0])
        cluster.await_condition("Stalled", "code 127")
        time.sleep(WATCH_SECONDS)
        cluster.change(image=SMALL["image"])
        cluster.await_ready()
        expect(len(uids - cluster.pod_uids()) == 1, "more than one pod has restarted")


def delete_a_claim(ledger: Ledger) -> None:
    with ledger.writing("the claim of a running leader is deleted, and no machine is spare"):
        node = nodes.leader(ledger)
        ledger.cluster.kubectl("delete", "pvc", node["volume"], "--wait=false")
        nodes.await_successor(ledger, node)


def take_volumes_over(ledger: Ledger) -> None:
    cluster = ledger.cluster
    cluster.delete()
    wait_until(lambda: not cluster.pods(), "the pods are gone", STEP_SECONDS, pause=1)
    cluster.create(SMALL | {"restore": RESTORE, "pods": {"spread": "BestEffort"}})
    cluster.await_condition("Stalled", "nothing is restored from the backup none")
    cluster.change(restore=None)
    expect_shape(ledger, ZONES)
    ledger.expect_all()
    passed("a new resource takes the retained volumes over, and says that it restores nothing into them")


def lose_the_majority(ledger: Ledger) -> None:
    cluster = ledger.cluster
    survivor, *lost = cluster.status()["nodes"]
    parts = [name for node in lost for name in (f"pvc/{node['volume']}", f"pod/{node['pod']}")]
    cluster.kubectl("delete", *parts, "--wait=false")
    claims = {node["volume"] for node in lost}

    def are_gone() -> bool:
        return claims.isdisjoint(it["metadata"]["name"] for it in cluster.parts("persistentvolumeclaims"))

    wait_until(are_gone, "the claims are gone", STEP_SECONDS, pause=1)
    time.sleep(WATCH_SECONDS)
    for words in (*(f"node {node['id']} is silent" for node in lost), "cli recover"):
        cluster.await_condition("Stalled", words)
    expect(cluster.condition("Available")["status"] == "False", "the cluster serves without its majority")
    ids = ",".join(str(node["id"]) for node in lost)
    cluster.kubectl("exec", survivor["pod"], "--", "ferrokit-node", "cli", "recover", "--lost", ids)
    expect_shape(ledger, ZONES)
    ledger.expect_all()
    passed("without a majority the operator waits, and after a person's `recover` it replaces the nodes")


def reshape(ledger: Ledger) -> None:
    cluster = ledger.cluster

    def roles() -> list[str]:
        return [row[5] for row in ledger.rows("node") if row[1] == "alive" and "-extra-" in row[2]]

    with ledger.writing("the cluster shrinks to one replica in one zone, and gets a pool"):
        pool = {"name": "extra", "count": 1, "roles": ["storage"]}
        cluster.change(count=1, replicas=1, zones=["zone2"], pools=[pool])
        expect_shape(ledger, ["zone2"] * 2)
        expect(roles() == ["roles=storage"], f"the pool has {roles()}")
        expect(ledger.rows("replicas") == [["1"]], "the number of replicas is not 1")
    with ledger.writing("it grows to three replicas, and the pool changes its zone and its role"):
        cluster.change(count=3, replicas=3, zones=ZONES)
        cluster.await_ready()
        cluster.change(pools=[pool | {"roles": ["proxy"]}])
        expect_shape(ledger, [*ZONES, "zone1"])
        expect(roles() == ["roles=proxy"], f"the pool has {roles()}")
        expect(ledger.rows("replicas") == [["3"]], "the number of replicas is not 3")
