"""Compiles the node's .proto into the package. With --check, fails if the package is behind."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

PROJECT = Path(__file__).resolve().parent
PACKAGE = PROJECT / "src/ferrokit"
PROTO_ROOT = PROJECT.parent / "proto/proto"
STUB_HEADER = b"# Written by generate.py from ferrokit/v1/node.proto. Do not edit.\n"


def compile_proto() -> dict[Path, bytes]:
    """Returns the generated files with their contents."""
    with tempfile.TemporaryDirectory() as scratch:
        descriptors = Path(scratch, "node.binpb")
        stub = Path(scratch, "ferrokit/v1/node_pb2.pyi")
        command = [
            sys.executable,
            "-m",
            "grpc_tools.protoc",
            f"--proto_path={PROTO_ROOT}",
            f"--descriptor_set_out={descriptors}",
            f"--pyi_out={scratch}",
            "ferrokit/v1/node.proto",
        ]
        subprocess.run(command, check=True)
        return {
            PACKAGE / "_wire.binpb": descriptors.read_bytes(),
            PACKAGE / "_wire.pyi": STUB_HEADER + stub.read_bytes(),
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true")
    arguments = parser.parse_args()
    for path, content in compile_proto().items():
        if not arguments.check:
            path.write_bytes(content)
        elif path.read_bytes() != content:
            sys.exit(f"{path} is not current. Run: {sys.executable} {__file__}")


if __name__ == "__main__":
    main()
