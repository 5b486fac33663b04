"""Vector sets of every kind for a fixture, with the answers that Redis gives about them."""

import random
import struct

from harness.connection import as_bytes
from harness.server import Server

ELEMENTS = 24
# The key, its dimensions, and the options before and behind the vector.
SETS = [
    ("floats", 5, "", "NOQUANT M 4"),
    ("bytes", 9, "", "Q8 M 5"),
    ("bits", 70, "", "BIN M 4"),
    ("reduced", 13, "REDUCE 6", "NOQUANT M 4"),
    ("matrix", 6, "REDUCE 4", "NOQUANT M 4"),
]


def add_vector_sets(server: Server) -> None:
    """The hash `answers` maps requests to the words of their replies. The hash `payloads` has those of DUMP."""
    dice = random.Random(1)

    def vector(dimensions: int) -> str:
        return f"VALUES {dimensions} " + " ".join(str(dice.randint(-99, 99) / 8) for _ in range(dimensions))

    for key, dimensions, before, behind in SETS:
        for number in range(ELEMENTS):
            attributes = {1: "SETATTR 7", 2: 'SETATTR {"n":2}', 3: "SETATTR " + "x" * 300}.get(number, "")
            server.ask(*f"VADD {key} {before} {vector(dimensions)} {number} {behind} {attributes}".split())
            if key == "matrix" and number == 0:
                replace_matrix(server, key, [dice.gauss(0, 1) for _ in range(24)])
        server.ask("VREM", key, 5)
        server.ask("HSET", "payloads", key, as_bytes(server.ask("DUMP", key)))
        requests = [f"{command} {key}" for command in ("VCARD", "VDIM")]
        requests += [f"VGETATTR {key} {number}" for number in range(6)]
        requests += [f"{command} {key} {number}" for command in ("VEMB", "VLINKS") for number in range(0, ELEMENTS, 3)]
        # Many vectors of bits have the same distance, so only the first match is certain.
        requests += [f"VSIM {key} ELE {number} COUNT {1 if key == 'bits' else 3} EF 16" for number in range(5)]
        if key != "bits":
            requests += [f"VSIM {key} {vector(dimensions)} COUNT 3 EF 16" for _ in range(3)]
        for request in requests:
            server.ask("HSET", "answers", request, words(server.ask(*request.split())))


def replace_matrix(server: Server, key: str, entries: list[float]) -> None:
    """Redis uses whatever matrix a payload has."""
    server.ask("CONFIG", "SET", "rdbcompression", "no")
    payload = as_bytes(server.ask("DUMP", key))
    server.ask("CONFIG", "SET", "rdbcompression", "yes")
    matrix = struct.pack(f"<{len(entries)}f", *entries)
    # The opcode of a string, and its length in two bytes.
    start = payload.index(bytes([5, 0x40, len(matrix)])) + 3
    body = payload[:start] + matrix + payload[start + len(matrix) : -8]
    server.ask("RESTORE", key, 0, body + struct.pack("<Q", crc64(body)), "REPLACE")


def crc64(data: bytes) -> int:
    crc = 0
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)
    return crc


def words(reply: object) -> str:
    if isinstance(reply, list):
        return " ".join(map(words, reply))
    return "null" if reply is None else reply.decode() if isinstance(reply, bytes) else str(reply)
