"""Runs the pods of rendered StatefulSets and Jobs as a kubelet would.

Each pod has its own address, and the user, variables, volumes and command of its manifest.
"""

import http.client
import itertools
import os
import re
import shlex
import socket
from pathlib import Path

from harness.expectations import PATIENCE_SECS, expect, wait_until
from harness.process import Process, run
from harness.project import ROOT

from . import sandbox
from .chart import NAMESPACE, Manifest

NETWORK = "10.77.0"
HOST_NUMBERS = itertools.count(2)
HOSTS = Path("/etc/hosts")
ZONE_LABEL = "topology.kubernetes.io/zone"

# The files of each Secret and ConfigMap, by its kind and name.
Objects = dict[tuple[str, str], dict[str, str]]


def make_network() -> None:
    # Otherwise the bridge has the address of one of its pods, and loses it with that pod.
    run("ip", "link", "add", "name", "pods", "address", "02:00:00:00:00:01", "up", "type", "bridge")
    run("ip", "address", "add", f"{NETWORK}.1/24", "dev", "pods")


def set_address(host: str, address: str | None) -> None:
    lines = [line for line in HOSTS.read_text().splitlines() if not line.endswith(f" {host}")]
    if address:
        lines.append(f"{address} {host}")
    # A server may read the file at any moment.
    draft = HOSTS.with_suffix(".new")
    draft.write_text("\n".join(lines) + "\n")
    draft.replace(HOSTS)


def image_environment() -> dict[str, str]:
    """The variables that the Dockerfile gives the server."""
    stage = (ROOT / "packaging/Dockerfile").read_text().split("AS ferrokit-server\n")[1]
    line = re.findall(r"^ENV (.*)", stage, re.MULTILINE)[0]
    return dict(word.split("=", 1) for word in shlex.split(line))


class Pod:
    def __init__(self, name: str, owner: Manifest, objects: Objects, work: Path) -> None:
        self.name = name
        self.objects = objects
        self.work = work
        self.log = work / f"{name}.log"
        self.process: Process | None = None
        self.node = f"node-of-{name}"
        # What Kubernetes adds to the labels of the template.
        self.own_labels: dict[str, str] = {}
        self.adopt(owner)

    def adopt(self, owner: Manifest) -> None:
        self.template = owner["spec"]["template"]
        self.spec = self.template["spec"]
        [self.container] = self.spec["containers"]
        claims = [claim["metadata"] for claim in owner["spec"].get("volumeClaimTemplates", [])]
        self.volumes = [*self.spec.get("volumes", []), *claims]

    @property
    def labels(self) -> dict[str, str]:
        return {**self.template["metadata"]["labels"], **self.own_labels}

    def directory_of(self, volume: str) -> Path:
        return self.work / self.name / volume

    def provide(self, volume: Manifest) -> None:
        directory = self.directory_of(volume["name"])
        directory.mkdir(parents=True, exist_ok=True)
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

    def connect(self) -> str:
        """Returns the address, which is a new one at each start."""
        number = next(HOST_NUMBERS)
        link = f"pod{number}"
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", self.name)
        run("ip", "link", "set", link, "master", "pods", "up")
        run("ip", "-n", self.name, "address", "add", f"{NETWORK}.{number}/24", "dev", "eth0")
        for device in ("lo", "eth0"):
            run("ip", "-n", self.name, "link", "set", device, "up")
        return f"{NETWORK}.{number}"

    def value(self, variable: Manifest) -> str:
        if "value" in variable:
            return str(variable["value"])
        if secret := variable["valueFrom"].get("secretKeyRef"):
            return self.objects["Secret", secret["name"]][secret["key"]]
        fields = {
            "metadata.name": self.name,
            "spec.nodeName": self.node,
            f"metadata.labels['{ZONE_LABEL}']": self.labels.get(ZONE_LABEL, ""),
        }
        return fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]

    def spawn(self, command: list[str]) -> Process:
        """Starts a command in the container."""
        steps = []
        for mount in self.container.get("volumeMounts", []):
            Path(mount["mountPath"]).mkdir(parents=True, exist_ok=True)
            source = str(self.directory_of(mount["name"]))
            steps.append(shlex.join(["mount", "--bind", source, mount["mountPath"]]))
        user = sandbox.as_user(self.spec["securityContext"]["runAsUser"])
        steps.append(shlex.join(["exec", *user, *command]))
        environment = image_environment()
        environment["PATH"] = f"{self.work}/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        environment |= {it["name"]: self.value(it) for it in self.container["env"]}
        for word in command:
            is_expanded = "$$" in word or any(f"$({name})" in word for name in environment)
            expect(not is_expanded, f"Kubernetes would change {word}")
        inside = ["ip", "netns", "exec", self.name, "sh", "-ec", "\n".join(steps)]
        return Process(inside, self.log, cwd=Path("/"), env=environment)

    def launch(self) -> str:
        """Returns the address."""
        for volume in self.volumes:
            self.provide(volume)
        address = self.connect()
        self.process = self.spawn(self.container["command"])
        return address

    def wait_for_end(self) -> int:
        assert self.process
        status = self.process.wait(PATIENCE_SECS)
        self.process = None
        run("ip", "netns", "delete", self.name)
        return status


class ServerPod(Pod):
    """A pod of the StatefulSet. It has a name in DNS while it runs."""

    def __init__(self, number: int, stateful: Manifest, objects: Objects, work: Path) -> None:
        super().__init__(f"{stateful['metadata']['name']}-{number}", stateful, objects, work)
        self.host = f"{self.name}.{stateful['spec']['serviceName']}.{NAMESPACE}.svc.cluster.local"
        self.own_labels["statefulset.kubernetes.io/pod-name"] = self.name
        self.ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        self.has_started = False

    def start(self) -> None:
        set_address(self.host, self.launch())
        self.has_started = "startupProbe" not in self.container
        wait_until(self.is_alive, f"{self.name} is alive")

    def stop(self) -> None:
        stop_together([self])

    def is_alive(self) -> bool:
        expect(self.process and self.process.poll() is None, f"{self.name} has ended")
        port = self.ports[self.container["livenessProbe"]["tcpSocket"]["port"]]
        with socket.socket() as probe:
            return probe.connect_ex((self.host, port)) == 0

    def is_ready(self) -> bool:
        if not self.has_started:
            command = self.container["startupProbe"]["exec"]["command"]
            self.has_started = self.spawn(command).wait(PATIENCE_SECS) == 0
        probe = self.container["readinessProbe"]["httpGet"]
        connection = http.client.HTTPConnection(self.host, self.ports[probe["port"]], timeout=5)
        try:
            connection.request("GET", probe["path"])
            return self.has_started and connection.getresponse().status == 200
        except ConnectionRefusedError:
            return False
        finally:
            connection.close()


def stop_together(pods: list[ServerPod]) -> None:
    for pod in pods:
        assert pod.process
        pod.process.terminate()
    for pod in pods:
        expect(pod.wait_for_end() == 0, f"{pod.name} did not end in order")
        set_address(pod.host, None)
