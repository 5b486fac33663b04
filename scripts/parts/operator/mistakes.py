"""What a person may do wrong to the smallest cluster, and the ways back."""

import json

from harness.expectations import expect, passed, refused, wait_until

from .clients import Client, Ledger
from .resources import STEP_SECONDS, Resource, new_namespace
from .trial import SMALLEST_CLUSTER, Trial, in_bucket


def run(trial: Trial) -> None:
    cluster = Resource("FerrokitCluster", new_namespace("mistakes"), "small")
    cluster.create(SMALLEST_CLUSTER | {"archive": in_bucket("archives")})
    cluster.await_ready()
    ledger = Ledger(cluster, trial.redis_py)
    take_back_a_size(cluster)
    take_back_a_bucket(cluster)
    take_back_a_tenant(cluster)
    edit_the_service(cluster, ledger)
    delete_secrets(cluster, ledger)
    come_back_with_a_wrong_rule(cluster, ledger)
    cluster.delete()


def take_back_a_size(cluster: Resource) -> None:
    cluster.change(storage={"size": "2Gi"})
    cluster.await_condition("Stalled", "resize")
    cluster.change(storage=SMALLEST_CLUSTER["storage"])
    cluster.await_ready()
    passed("a size that the storage class refuses can be taken back")


def take_back_a_bucket(cluster: Resource) -> None:
    uids = cluster.pod_uids()
    cluster.change(archive={"url": "s3://absent/archives"})
    cluster.await_condition("Stalled", "NoSuchBucket")
    cluster.change(archive=in_bucket("archives"))
    cluster.await_ready()
    expect(len(uids - cluster.pod_uids()) == 1, "more than one pod has restarted")
    passed("a wrong bucket stops at one pod, and can be taken back")


def take_back_a_tenant(cluster: Resource) -> None:
    def list_tenants_with(rules: str) -> list[object]:
        cluster.change(users=[{"name": "app", "rules": f">secret +@all {rules}"}])
        cluster.await_ready()
        return Client(cluster, ["app", "secret"]).ask_all("a", [["TENANT", "LIST"]])

    Client(cluster).ask_all("a", [["TENANT", "CREATE", "shop"]])
    with refused("NOPERM"):
        list_tenants_with("namespace:shop")
    expect(list_tenants_with("") == [[b"shop"]], "the user does not see the tenant")
    passed("a user leaves its tenant at once, and not at the next restart")


def edit_the_service(cluster: Resource, ledger: Ledger) -> None:
    with ledger.writing("deleted StatefulSets come back, although the service cannot be applied"):
        patch = {"spec": {"ports": [{"name": "redis", "port": 7000}]}}
        cluster.kubectl("patch", "service", cluster.name, "--type=merge", "--patch", json.dumps(patch))
        uids = cluster.pod_uids()
        cluster.kubectl("delete", "statefulsets", "--all")
        wait_until(lambda: cluster.pod_uids() - uids, "there are new pods", STEP_SECONDS, pause=1)
        cluster.await_condition("Stalled", "applying the Service")
        cluster.kubectl("delete", "service", cluster.name)
        cluster.await_ready()
        wait_until(lambda: Client(cluster).write("a"), "the new service works", STEP_SECONDS, pause=1)


def delete_secrets(cluster: Resource, ledger: Ledger) -> None:
    def is_advised() -> bool:
        return "delete all pods" in cluster.condition("Ready")["message"]

    with ledger.writing("the Secret of the operator's password is deleted, and then all pods"):
        cluster.kubectl("delete", "secret", f"{cluster.name}-operator")
        wait_until(is_advised, "the status says what to do", STEP_SECONDS, pause=1)
        uids = cluster.pod_uids()
        cluster.kubectl("delete", "pods", "--all")
        cluster.await_replacement(uids, len(uids))


def come_back_with_a_wrong_rule(cluster: Resource, ledger: Ledger) -> None:
    cluster.delete()
    cluster.create(SMALLEST_CLUSTER | {"users": [{"name": "app", "rules": "+nonsense"}]})
    cluster.await_condition("Stalled", "nonsense")
    cluster.await_condition("Available")
    cluster.change(users=[])
    cluster.await_ready()
    Client(cluster).expect_all(ledger.confirmed)
    passed("a wrong rule keeps no server from starting, and can be corrected")
