"""Programs that hang are restarted, and a busy one is not. All wait at once, since that takes minutes."""

import signal

from harness.expectations import expect, passed, refused, wait_until

from . import nodes, processes
from .clients import Client
from .resources import STEP_SECONDS, Resource, new_namespace
from .shapes import SINGLE
from .trial import SMALLEST_CLUSTER, Trial


def run(_: Trial) -> None:
    namespace = new_namespace("hangs")
    shop, busy, starting = (Resource("FerrokitCluster", namespace, name) for name in ("shop", "busy", "starting"))
    orders = Resource(nodes.KIND, namespace, "orders")
    # The first image may be of a release without the port for administration.
    shop.create(SMALLEST_CLUSTER)
    busy.create(SINGLE)
    starting.create(SINGLE | {"restore": {"backup": {"name": "absent"}}})
    orders.create(nodes.SMALL | {"count": 1, "replicas": 1})
    for cluster in (shop, busy, orders):
        cluster.await_ready()
    starting.await_condition("Stalled", "absent")
    wait_until(lambda: Client(shop).write("first"), "a write is confirmed")

    replica = next(it["pod"] for it in shop.status()["servers"] if it["role"] == "replica")
    hung = [(shop, replica), (orders, min(orders.pods())), (starting, min(starting.pods()))]
    busy_pod = min(busy.pods())
    with Client(busy).connect(busy.host_of(busy_pod)) as script, Client(busy).connect(busy.host_of(busy_pod)) as other:
        script.send([["EVAL", "while true do end", 0]])
        processes.kill(*(pod for _, pod in hung), by=signal.SIGSTOP)
        await_restart(*hung[0])
        await_restart(*hung[1])
        with refused("BUSY"):
            other.ask("GET", "first")
        other.ask("SCRIPT", "KILL")
    expect(restart_count(busy, busy_pod) == 0, "the busy server has restarted")
    passed("a hung server and a hung node are restarted, while a server with an endless script is not")
    await_restart(*hung[2])
    passed("a server that hangs before it has started is restarted too")

    for cluster in (shop, busy, orders):
        cluster.await_ready()
    wait_until(lambda: Client(shop).write("second"), "the shard has its second copy again")
    Client(shop).expect_all(["first", "second"])
    expect(sum(restart_count(shop, pod) for pod in shop.pods()) == 1, "another server has restarted")
    for cluster in (shop, busy, starting, orders):
        cluster.delete()


def restart_count(cluster: Resource, pod: str) -> int:
    return int(cluster.pods()[pod]["status"]["containerStatuses"][0]["restartCount"])


def await_restart(cluster: Resource, pod: str) -> None:
    wait_until(lambda: restart_count(cluster, pod), f"{pod} has restarted", STEP_SECONDS, pause=2)
