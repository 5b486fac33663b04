"""What every scenario is given."""

import random
from dataclasses import dataclass
from pathlib import Path

from parts.kubernetes import s3
from parts.kubernetes.api import Object

# An upgrade goes from the first image to the second.
SERVER_IMAGES = ["ferrokit-server:v1", "ferrokit-server:v2"]
NODE_IMAGES = ["ferrokit-node:v1", "ferrokit-node:v2"]
SMALLEST_CLUSTER: Object = {"image": SERVER_IMAGES[0], "storage": {"size": "1Gi"}, "engineOptions": {"memory": "64MiB"}}
NEWEST_CLUSTER: Object = SMALLEST_CLUSTER | {"image": SERVER_IMAGES[1]}


@dataclass(frozen=True)
class Trial:
    chance: random.Random
    # A Python that has redis-py.
    redis_py: Path
    # The program ferrokit-node.
    node: Path
    # The program ferrokit-operator of an earlier release.
    old_operator: Path | None


def in_bucket(folder: str) -> Object:
    return {"url": f"s3://{s3.BUCKET}/{folder}", "credentialsSecret": "s3"}
