"""Concurrent bank transfers from a client that is generated from the node's .proto.

scripts/node-examples generates the client, starts a node and runs: bank.py HOST:PORT
"""

import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
from ferrokit.v1 import node_pb2 as api
from ferrokit.v1.node_pb2_grpc import NodeStub

ACCOUNTS = [b"python-bank/%d" % number for number in range(4)]
ATTEMPTS = 50
RESEND = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
}


def retry(codes, action):
    """Repeats an action while it fails with one of the codes, after random pauses."""
    for attempt in range(ATTEMPTS - 1):
        try:
            return action()
        except grpc.RpcError as error:
            if error.code() not in codes:
                raise
        time.sleep(random.uniform(0, min(0.5, 0.001 * 2**attempt)))
    return action()


def call(method, request):
    """Sends a request until it is answered. A commit's id keeps it from being applied twice."""
    return retry(RESEND, lambda: method(request, timeout=5))


class Transaction:
    """Reads at one timestamp, and collects reads and writes for the commit."""

    def __init__(self, node):
        begun = call(node.Begin, api.BeginRequest())
        self.node = node
        self.state = {"shard_epoch": begun.shard_epoch, "read_timestamp": begun.read_timestamp}
        self.request = api.CommitRequest(transaction_id=begun.transaction_id, **self.state)

    def get(self, key):
        for write in reversed(self.request.writes):
            if write.key == key:
                return write.value
        self.request.read_keys.append(key)
        answer = call(self.node.Get, api.GetRequest(key=key, **self.state))
        return answer.value if answer.HasField("value") else None

    def set(self, key, value):
        self.request.writes.add(operation=api.OPERATION_SET, key=key, value=value)


def transact(node, body, *arguments):
    """Runs body in a transaction, and again in a new one after a conflict."""

    def attempt():
        txn = Transaction(node)
        result = body(txn, *arguments)
        if txn.request.writes:
            call(node.Commit, txn.request)
        return result

    return retry({grpc.StatusCode.ABORTED}, attempt)


def open_accounts(txn):
    for account in ACCOUNTS:
        txn.set(account, b"1000")


def transfer(txn, source, target, amount):
    balance = int(txn.get(source))
    if balance < amount:
        raise ValueError("insufficient funds")
    txn.set(source, b"%d" % (balance - amount))
    txn.set(target, b"%d" % (int(txn.get(target)) + amount))


def main(address):
    # Three accounts pay into the first at the same time, so the transfers conflict.
    with grpc.insecure_channel(address) as channel, ThreadPoolExecutor(4) as pool:
        node = NodeStub(channel)
        transact(node, open_accounts)
        transfers = [
            pool.submit(transact, node, transfer, source, ACCOUNTS[0], 10)
            for source in ACCOUNTS[1:] * 20
        ]
        for done in transfers:
            done.result()
        balances = transact(node, lambda txn: [int(txn.get(key)) for key in ACCOUNTS])
    print(f"{len(transfers)} transfers, balances {balances}, total {sum(balances)}")
    if balances != [1600, 800, 800, 800]:
        sys.exit("a transfer was lost or applied twice")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: bank.py HOST:PORT")
    main(sys.argv[1])
