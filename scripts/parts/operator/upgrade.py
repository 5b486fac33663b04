"""The resources of an earlier operator, over the upgrade of the definitions, the operator and the servers."""

from harness.expectations import expect, not_checked, passed, wait_until
from harness.process import run as run_program
from parts.kubernetes import api

from . import installation, node_ledger, nodes
from .clients import Client, Ledger
from .resources import Resource, new_namespace
from .setbacks import admitting, expect_everywhere, user_of
from .trial import SERVER_IMAGES, SMALLEST_CLUSTER, Trial, in_bucket


def run(trial: Trial) -> None:
    if not trial.old_operator:
        not_checked("the upgrade of the operator", "give --old-operator")
        return
    define(run_program(trial.old_operator, "crds"))
    installation.install(f"image.tag={installation.OLD_TAG}")
    namespace = new_namespace("upgrade")
    shop = restored_cluster(namespace)
    orders = node_ledger.Ledger(Resource(nodes.KIND, namespace, "orders"), trial.node)
    nodes.create(orders, {})
    nightly = Resource("FerrokitBackup", namespace, "nightly")
    nightly.create({"cluster": {"name": shop.name}, "destination": in_bucket(namespace), "schedule": "@yearly"})
    nightly.await_ready()

    ledger = Ledger(shop, trial.redis_py)
    ledger.confirmed.append("first")
    former_pods = [(cluster, cluster.pod_uids()) for cluster in (shop, orders.cluster)]
    with ledger.planned("servers outlive the operator's upgrade"), orders.writing("nodes outlive that upgrade"):
        define((installation.CHART / "crds/ferrokit.yaml").read_text())
        installation.install()
        for cluster, uids in former_pods:
            cluster.await_replacement(uids, 3)
    expect_settings(shop)
    shop.change(config={"maxclients": 600})
    shop.await_ready()
    expect_everywhere(shop, "maxclients", 600)
    passed("the new operator manages the old servers")

    uids = shop.pod_uids()
    with ledger.planned("the servers are upgraded"):
        shop.change(image=SERVER_IMAGES[1])
        shop.await_replacement(uids, 3)
    expect_settings(shop)
    nightly.await_ready()
    nightly.kubectl("create", "job", "now", "--from=cronjob/nightly-backup")
    nightly.await_condition("Ready", "is complete")
    passed("the users, the parameters and the schedule have stayed")
    for resource in (nightly, shop, orders.cluster):
        resource.delete()


def define(definitions: str) -> None:
    api.kubectl("apply", "--server-side", "--force-conflicts", "--filename=-", text=definitions)


def restored_cluster(namespace: str) -> Resource:
    """It keeps `restore` in its spec."""
    original = Resource("FerrokitCluster", namespace, "original")
    original.create(SMALLEST_CLUSTER)
    original.await_ready()
    wait_until(lambda: Client(original).write("first"), "a write is confirmed")
    backup = Resource("FerrokitBackup", namespace, "monday")
    backup.create({"cluster": {"name": original.name}, "destination": in_bucket(namespace)})
    backup.await_ready()
    original.delete()
    shop = Resource("FerrokitCluster", namespace, "shop")
    shop.set_secret("app", {"password": "two\nlines"})
    settings = {"users": [user_of("app")], "config": {"maxclients": 500, "tcp-backlog": 100}}
    shop.create(SMALLEST_CLUSTER | settings | {"restore": {"backup": {"name": backup.name}}})
    shop.await_ready()
    return shop


def expect_settings(shop: Resource) -> None:
    expect_everywhere(shop, "tcp-backlog", 100)
    counts = [admitting(shop, "app", password) for password in ("two\nlines", "two")]
    expect(counts == [3, 0], f"the password and its first line are admitted by {counts} servers")
