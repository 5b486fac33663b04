"""Runs the rendered StatefulSets as a kubelet would.

Each pod has its own address and name, and the user, variables, volumes and command of its manifest.
"""

import base64
import http.client
import itertools
import json
import os
import re
import shlex
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from . import common, sandbox
from .chart import NAMESPACE, RELEASES, Manifest, of_kind
from .common import ROOT, ask, expect, not_checked, passed, run, wait_until

NETWORK = "10.77.0"
HOST_NUMBERS = itertools.count(2)
USERS = (
    "user default on >of-default ~* &* +@all\nuser copier on >of-copier +psync +replconf +ping\n"
)

# The files of each Secret and ConfigMap, by its kind and name.
Objects = dict[tuple[str, str], dict[str, str]]


def image_environment() -> dict[str, str]:
    """The variables that the Dockerfile gives the server."""
    stage = (ROOT / "packaging/Dockerfile").read_text().split("AS ferrokit-server\n")[1]
    line = re.findall(r"^ENV (.*)", stage, re.MULTILINE)[0]
    return dict(word.split("=", 1) for word in shlex.split(line))


class Pod:
    def __init__(self, name: str, stateful: Manifest, objects: Objects, work: Path) -> None:
        self.name = name
        self.host = f"{name}.{stateful['spec']['serviceName']}.{NAMESPACE}.svc.cluster.local"
        template = stateful["spec"]["template"]
        self.labels = {**template["metadata"]["labels"], "statefulset.kubernetes.io/pod-name": name}
        self.spec = template["spec"]
        [self.container] = self.spec["containers"]
        self.ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        self.objects = objects
        self.work = work
        self.log = work / f"{name}.log"
        self.process: subprocess.Popen[bytes] | None = None
        claims = stateful["spec"].get("volumeClaimTemplates", [])
        volumes = [*self.spec["volumes"], *(claim["metadata"] for claim in claims)]
        self.volumes = {volume["name"]: self.provide(volume) for volume in volumes}
        self.connect()

    def provide(self, volume: Manifest) -> Path:
        directory = self.work / self.name / str(volume["name"])
        directory.mkdir(parents=True)
        files: dict[str, str] = {}
        if "configMap" in volume:
            files = self.objects["ConfigMap", volume["configMap"]["name"]]
        elif "secret" in volume:
            files = self.objects["Secret", volume["secret"]["secretName"]]
        else:
            os.chown(directory, 0, self.spec["securityContext"]["fsGroup"])
            directory.chmod(0o2770)
        for name, text in files.items():
            (directory / name).write_text(text)
        return directory

    def connect(self) -> None:
        number = next(HOST_NUMBERS)
        link = f"pod{number}"
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", self.name)
        run("ip", "link", "set", link, "master", "pods", "up")
        run("ip", "-n", self.name, "address", "add", f"{NETWORK}.{number}/24", "dev", "eth0")
        for device in ("lo", "eth0"):
            run("ip", "-n", self.name, "link", "set", device, "up")
        with Path("/etc/hosts").open("a") as hosts:
            hosts.write(f"\n{NETWORK}.{number} {self.host}\n")

    def value(self, variable: Manifest) -> str:
        if "value" in variable:
            return str(variable["value"])
        if secret := variable["valueFrom"].get("secretKeyRef"):
            return self.objects["Secret", secret["name"]][secret["key"]]
        return {"metadata.name": self.name}[variable["valueFrom"]["fieldRef"]["fieldPath"]]

    def start(self) -> None:
        steps = []
        for mount in self.container["volumeMounts"]:
            Path(mount["mountPath"]).mkdir(parents=True, exist_ok=True)
            source = str(self.volumes[mount["name"]])
            steps.append(shlex.join(["mount", "--bind", source, mount["mountPath"]]))
        user = sandbox.as_user(self.spec["securityContext"]["runAsUser"])
        steps.append(shlex.join(["exec", *user, *self.container["command"]]))
        environment = image_environment()
        environment["PATH"] = f"{self.work}/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        environment |= {it["name"]: self.value(it) for it in self.container["env"]}
        command = ["ip", "netns", "exec", self.name, "sh", "-ec", "\n".join(steps)]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(command, cwd="/", env=environment, stderr=log)
        wait_until(self.is_alive, f"{self.name} is alive")

    def stop(self) -> None:
        assert self.process
        self.process.terminate()
        status = self.process.wait(common.PATIENCE_SECONDS)
        expect(status == 0, f"{self.name} did not end in order")

    def is_alive(self) -> bool:
        expect(self.process and self.process.poll() is None, f"{self.name} has ended")
        port = self.ports[self.container["livenessProbe"]["tcpSocket"]["port"]]
        with socket.socket() as probe:
            return probe.connect_ex((self.host, port)) == 0

    def is_ready(self) -> bool:
        probe = self.container["readinessProbe"]["httpGet"]
        connection = http.client.HTTPConnection(self.host, self.ports[probe["port"]], timeout=5)
        try:
            connection.request("GET", probe["path"])
            return connection.getresponse().status == 200
        except ConnectionRefusedError:
            return False
        finally:
            connection.close()


class Release:
    def __init__(self, name: str, secrets: Objects, work: Path) -> None:
        self.manifests = json.loads((work / f"{name}.manifests.json").read_text())
        objects = dict(secrets)
        for it in of_kind(self.manifests, "ConfigMap"):
            objects["ConfigMap", it["metadata"]["name"]] = it["data"]
        for it in of_kind(self.manifests, "Secret"):
            files = {key: base64.b64decode(text).decode() for key, text in it["data"].items()}
            objects["Secret", it["metadata"]["name"]] = files
        [stateful] = of_kind(self.manifests, "StatefulSet")
        names = [f"{stateful['metadata']['name']}-{n}" for n in range(stateful["spec"]["replicas"])]
        self.pods = [Pod(name, stateful, objects, work) for name in names]
        expect(self.behind("-read") == self.behind("-headless") == self.pods, "a pod is left out")
        self.login = "PING"
        self.tls: ssl.SSLContext | None = None

    @property
    def primary(self) -> Pod:
        [pod] = self.behind("-primary")
        return pod

    @property
    def replicas(self) -> list[Pod]:
        return [pod for pod in self.pods if pod is not self.primary]

    def behind(self, suffix: str) -> list[Pod]:
        services = of_kind(self.manifests, "Service")
        [spec] = [it["spec"] for it in services if it["metadata"]["name"].endswith(suffix)]
        return [pod for pod in self.pods if spec["selector"].items() <= pod.labels.items()]

    def ask(self, pod: Pod, request: str) -> str:
        return ask(pod.host, pod.ports["redis"], self.login, request, tls=self.tls)

    def has(self, pod: Pod, key: str) -> bool:
        return self.ask(pod, f"EXISTS {key}") == ":1"

    def write_to_all(self, key: str) -> None:
        wait_until(lambda: self.ask(self.primary, f"SET {key} 1") == "+OK", "the primary writes")
        for pod in self.replicas:
            wait_until(partial(self.has, pod, key), f"{pod.name} has the key {key}")


@contextmanager
def installed(name: str, secrets: Objects, work: Path) -> Iterator[Release]:
    release = Release(name, secrets, work)
    try:
        yield release
        for pod in [*release.replicas, release.primary]:
            pod.stop()
    except Exception:
        for pod in filter(lambda pod: pod.log.exists(), release.pods):
            print(f"-- {pod.name}\n{pod.log.read_text()}", flush=True)
        raise
    passed(f"the pods of the release '{name}'")


def check_replication(release: Release) -> None:
    primary = release.primary
    for pod in release.replicas:
        pod.start()
        wait_until(partial(is_open, release, pod), f"{pod.name} has opened its engine")
        expect(not pod.is_ready(), f"{pod.name} is ready without data")
    primary.start()
    for pod in release.pods:
        wait_until(pod.is_ready, f"{pod.name} is ready")
    refusal = ask(primary.host, primary.ports["redis"], "PING", tls=release.tls)
    expect(refusal.startswith("-NOAUTH"), f"without a password: {refusal}")
    release.write_to_all("first")
    info = release.ask(primary, "INFO replication")
    for pod in release.replicas:
        expect(f"ip={pod.host},port={pod.ports['redis']}," in info, f"{pod.name} is not in {info}")
        expect(release.ask(pod, "SET a b").startswith("-READONLY"), f"{pod.name} takes writes")

    primary.stop()
    expect(all(pod.is_ready() for pod in release.replicas), "reads end with the primary")
    primary.start()
    release.write_to_all("second")
    expect(all(release.has(pod, "first") for pod in release.pods), "the restart has lost data")


def check_change_of_primary(release: Release, work: Path) -> None:
    """The procedure of the README, with the restarts of a StatefulSet."""
    heir = release.pods[1]
    reply = release.ask(release.primary, f"FAILOVER TO {heir.host} {heir.ports['redis']}")
    expect(reply == "+OK", f"FAILOVER: {reply}")
    wait_until(lambda: "role:master" in release.ask(heir, "INFO replication"), "it has taken over")
    release.manifests = json.loads((work / "switched.manifests.json").read_text())
    [config] = of_kind(release.manifests, "ConfigMap")
    for pod in reversed(release.pods):
        pod.stop()
        for name, text in config["data"].items():
            (pod.volumes["config"] / name).write_text(text)
        pod.start()
        wait_until(pod.is_ready, f"{pod.name} is ready")
    expect(release.primary is heir, "the service has not moved")
    release.write_to_all("third")
    expect(all(release.has(pod, "second") for pod in release.pods), "the change has lost data")


def is_open(release: Release, pod: Pod) -> bool:
    return "\nloading:0" in release.ask(pod, "INFO persistence")


def check_secured(work: Path) -> None:
    key = work / "tls.key"
    certificate = work / "tls.crt"
    names = f"subjectAltName=DNS:*.secured-ferrokit-headless.{NAMESPACE}.svc.cluster.local"
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=server"]
    extensions = ["-addext", "basicConstraints=critical,CA:FALSE", "-addext", names]
    run(*request, *extensions, "-keyout", key, "-out", certificate)
    pem = certificate.read_text()
    secrets = {
        ("Secret", "passwords"): {"password": "of-default", "copier": "of-copier"},
        ("Secret", "users"): {"users.acl": USERS},
        ("Secret", "certificates"): {"tls.key": key.read_text(), "tls.crt": pem, "ca.crt": pem},
    }
    with installed("secured", secrets, work) as release:
        release.login = "AUTH of-default"
        release.tls = ssl.create_default_context(cafile=certificate)
        release.tls.load_cert_chain(certificate, key)
        expect(release.primary is release.pods[1], "primaryOrdinal has no effect")
        check_replication(release)


def check(work: Path) -> None:
    if not (work / "plain.manifests.json").exists():
        return
    try:
        run("ip", "link", "add", "name", "pods", "up", "type", "bridge")
    except subprocess.SubprocessError as error:
        not_checked("the pods", str(error))
        return
    run("ip", "address", "add", f"{NETWORK}.1/24", "dev", "pods")

    with installed("cache", {}, work) as release:
        release.primary.start()
        wait_until(release.primary.is_ready, "the cache is ready")
        release.write_to_all("first")
        memory = release.ask(release.primary, "INFO memory")
        expect("maxmemory:2000000000" in memory, "config has no effect")
        expect(release.primary.log.read_text().startswith("{"), "extraEnv has no effect")
    with installed("plain", {}, work) as release:
        release.login = f"AUTH {json.dumps(RELEASES['plain']['auth']['password'])}"
        check_replication(release)
        check_change_of_primary(release, work)
    check_secured(work)
