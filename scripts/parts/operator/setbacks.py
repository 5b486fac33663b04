"""Wrong parts of a spec, which must hold up nothing else, and changes that heal a cluster."""

import contextlib
import json
import signal
import time

from harness.connection import Connection, as_list
from harness.expectations import Refused, expect, passed, refused, wait_until
from parts.kubernetes import api
from parts.kubernetes.api import Object

from . import processes
from .clients import PORT, Client
from .resources import STEP_SECONDS, Resource, new_namespace
from .servers import primaries
from .trial import NEWEST_CLUSTER, Trial, in_bucket

FOUR_GIB = 1 << 32
# The API server takes a moment to use a changed schema.
SCHEMA_SECONDS = 3


def run(_: Trial) -> None:
    cluster = Resource("FerrokitCluster", new_namespace("setbacks"), "shop")
    cluster.create(NEWEST_CLUSTER)
    cluster.await_ready()
    wait_until(lambda: Client(cluster).write("first"), "a write is confirmed")
    set_a_large_number(cluster)
    change_users_beside_wrong_ones(cluster)
    rotate_a_password(cluster)
    raise_maxclients(cluster)
    configure_without_health(cluster)
    restart_without_health(cluster)
    become_unreadable(cluster)
    restore_under_the_old_name(cluster)
    cluster.delete()


def value_on(cluster: Resource, pod: str, name: str) -> object:
    with Client(cluster).connect(cluster.host_of(pod)) as connection:
        return as_list(connection.ask("CONFIG", "GET", name))[1]


def expect_everywhere(cluster: Resource, name: str, value: int) -> None:
    values = {pod: value_on(cluster, pod, name) for pod in cluster.pods()}
    expect(set(values.values()) == {str(value).encode()}, f"{name} is {values}")


def admitting(cluster: Resource, user: str, password: str) -> int:
    """How many servers let this user in."""
    count = 0
    for pod in cluster.pods():
        with contextlib.suppress(Refused), Client(cluster, [user, password]).connect(cluster.host_of(pod)):
            count += 1
    return count


def user_of(name: str, rules: str = "~* +@all") -> Object:
    return {"name": name, "rules": rules, "passwordSecret": {"name": name, "key": "password"}}


def set_a_large_number(cluster: Resource) -> None:
    cluster.change(config={"maxmemory": FOUR_GIB})
    cluster.await_ready()
    expect_everywhere(cluster, "maxmemory", FOUR_GIB)
    passed("a parameter takes a number of more than 32 bits")


def change_users_beside_wrong_ones(cluster: Resource) -> None:
    names = ["orphan", "removed", "typo", "rotated"]
    for name in names:
        cluster.set_secret(name, {"password": "old"})
    cluster.change(users=[user_of(name) for name in names])
    cluster.await_ready()
    cluster.kubectl("delete", "secret", "orphan")
    cluster.set_secret("rotated", {"password": "new"})
    cluster.change(users=[user_of("orphan", "~* +get"), user_of("typo", "+nonsense"), user_of("rotated")])
    for words in ("the Secret orphan does not exist", "nonsense"):
        cluster.await_condition("Stalled", words)
    logins = [("removed", "old"), ("rotated", "old"), ("rotated", "new"), ("orphan", "old"), ("typo", "old")]
    counts = [admitting(cluster, *login) for login in logins]
    expect(counts == [0, 0, 3, 3, 3], f"{logins} are admitted by {counts} servers")
    with refused("NOPERM"):
        Client(cluster, ["orphan", "old"]).write("a")
    file = cluster.secret(f"{cluster.name}-acl", "users.acl")
    expect("removed" not in file and "nonsense" not in file, f"a starting server would read {file}")
    cluster.change(users=[user_of("rotated")])
    cluster.await_ready()
    passed("a missing Secret and a wrong rule hold up no other user")


def rotate_a_password(cluster: Resource) -> None:
    cluster.set_secret("rotated", {"password": "newest", "password-previous": "new"})
    wait_until(lambda: admitting(cluster, "rotated", "newest") == 3, "the next password works", pause=1)
    expect(admitting(cluster, "rotated", "new") == 3, "the previous password has ended")
    cluster.kubectl("patch", "secret", "rotated", "--patch", json.dumps({"data": {"password-previous": None}}))
    wait_until(lambda: admitting(cluster, "rotated", "new") == 0, "the previous password has ended", pause=1)
    expect(admitting(cluster, "rotated", "newest") == 3, "the next password has ended")
    passed("two passwords overlap during a rotation")


def raise_maxclients(cluster: Resource) -> None:
    cluster.change(config={"maxclients": 60})
    cluster.await_ready()
    host = cluster.host_of(primaries(cluster)[0]["pod"])
    with contextlib.ExitStack() as held:
        for _ in range(70):
            held.enter_context(Connection(host, PORT))
        with contextlib.suppress(ConnectionError), refused("ERR"):
            Client(cluster).connect(host)
        cluster.change(config={"maxclients": 5000})
        cluster.await_ready()
        expect_everywhere(cluster, "maxclients", 5000)
    passed("maxclients is raised while clients hold all connections")


def configure_without_health(cluster: Resource) -> None:
    cluster.change(config={"min-replicas-to-write": 1})
    cluster.await_ready()
    replica = next(it["pod"] for it in cluster.status()["servers"] if it["role"] == "replica")
    machine = cluster.pods()[replica]["spec"]["nodeName"]
    uids = cluster.pod_uids()
    api.kubectl("cordon", machine)
    cluster.kubectl("delete", "pod", replica)
    cluster.await_condition("Stalled", "no machine fits")
    with refused("NOREPLICAS"):
        Client(cluster).write("a")
    cluster.change(config={"min-replicas-to-write": 0, "maxclients": "many", "tcp-backlog": 100})
    cluster.await_condition("Stalled", "maxclients")
    Client(cluster).write("a")
    expect(len(uids & cluster.pod_uids()) == 2, "a pod of the unhealthy cluster has restarted")
    passed("a live parameter heals a cluster without its replica, beside a wrong one and one that needs a restart")

    api.kubectl("uncordon", machine)

    def have_restarted() -> bool:
        pods = cluster.pods().values()
        return len(pods) == 3 and all(api.is_ready(it) for it in pods) and not uids & cluster.pod_uids()

    wait_until(have_restarted, lambda: f"all pods have restarted: {cluster.condition('Ready')}", STEP_SECONDS, pause=1)
    cluster.await_condition("Stalled", "maxclients")
    expect_everywhere(cluster, "tcp-backlog", 100)
    expect_everywhere(cluster, "maxclients", 5000)
    cluster.change(config={"maxclients": 5000})
    cluster.await_ready()
    passed("the pods restart with the former value of a parameter that is still wrong")


def restart_without_health(cluster: Resource) -> None:
    replica = next(it["pod"] for it in cluster.status()["servers"] if it["role"] == "replica")
    uids = cluster.pod_uids()
    processes.kill(replica, by=signal.SIGSTOP)
    wait_until(lambda: "failed" in [it["role"] for it in cluster.status()["servers"]], "it is given up", pause=1)
    cluster.change(pods={"annotations": {"attempt": "2"}})

    def ending() -> list[str]:
        return [name for name, pod in cluster.pods().items() if "deletionTimestamp" in pod["metadata"]]

    wait_until(ending, "a pod is restarted", pause=1)
    expect(ending() == [replica], f"{ending()} are restarted")
    processes.kill(replica)
    cluster.await_replacement(uids, len(uids))
    passed("a change that needs a restart reaches a silent replica at once, and the others after it")


def become_unreadable(cluster: Resource) -> None:
    """As when the definitions are of a later release than the operator."""

    def allow(spreads: list[str]) -> None:
        path = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/pods/properties/spread/enum"
        patch = json.dumps([{"op": "replace", "path": path, "value": spreads}])
        api.kubectl("patch", "crd", "ferrokitclusters.ferrokit.github.io", "--type=json", "--patch", patch)

    known = ["Zones", "Machines", "BestEffort"]
    allow([*known, "Planets"])
    time.sleep(SCHEMA_SECONDS)
    cluster.change(pods={"spread": "Planets"})
    cluster.await_condition("Stalled", "Planets")
    states = [cluster.condition(name)["status"] for name in ("Ready", "Available")]
    expect(states == ["False", "Unknown"], f"Ready and Available are {states}")
    cluster.change(pods={"spread": "Machines"})
    allow(known)
    cluster.await_ready()
    passed("a resource that the operator cannot read is stalled")


def restore_under_the_old_name(cluster: Resource) -> None:
    guest = ["ACL", "SETUSER", "guest", "on", ">secret", "namespace:guests"]
    Client(cluster).ask_all("first", [["TENANT", "CREATE", "guests"], guest])
    backup = Resource("FerrokitBackup", cluster.namespace, "monday")
    backup.create({"cluster": {"name": cluster.name}, "destination": in_bucket(cluster.namespace)})
    backup.await_ready()
    Client(cluster).ask_all("first", [["FLUSHALL"]])
    spec = NEWEST_CLUSTER | {"restore": {"backup": {"name": backup.name}}}
    cluster.delete()
    cluster.create(spec)
    cluster.await_condition("Stalled", "nothing is restored from the backup monday")
    cluster.await_condition("Available")
    expect(cluster.condition("Ready")["status"] == "False", "the cluster is ready")

    cluster.delete()
    cluster.kubectl("delete", "pvc", "--selector", f"ferrokit.github.io/name={cluster.name}")
    cluster.create(spec)
    cluster.await_ready()
    Client(cluster).expect_all(["first"])
    expect(admitting(cluster, "guest", "secret") == 0, "the backup has brought a user that the spec lacks")
    passed("a restore onto retained volumes is reported, and the way that the status names brings the data back")

    cluster.change(restore={"backup": {"name": "tuesday"}})
    cluster.await_condition("Stalled", "nothing is restored from the backup tuesday")
    cluster.change(restore=None)
    cluster.await_ready()
    nightly = Resource("FerrokitBackup", cluster.namespace, "nightly")
    destination = in_bucket(cluster.namespace) | {"credentialsSecret": "absent"}
    nightly.create({"cluster": {"name": cluster.name}, "destination": destination, "schedule": "@yearly"})
    nightly.await_condition("Stalled", "the Secret absent does not exist")
    nightly.delete()
    passed("neither a later change of restore nor a schedule without its Secret is ready")
