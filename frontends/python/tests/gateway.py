"""A gRPC server in front of a node, which can refuse unary calls as a node in trouble does."""

from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import grpc


class Refusal(NamedTuple):
    code: grpc.StatusCode
    reason: str | None
    is_applied: bool = False


BUSY = Refusal(grpc.StatusCode.RESOURCE_EXHAUSTED, "REASON_BUSY")
DRAINING = Refusal(grpc.StatusCode.UNAVAILABLE, "REASON_DRAINING")
WRONG_EPOCH = Refusal(grpc.StatusCode.FAILED_PRECONDITION, "REASON_WRONG_EPOCH")
ID_EXPIRED = Refusal(grpc.StatusCode.FAILED_PRECONDITION, "REASON_ID_EXPIRED")
STORAGE = Refusal(grpc.StatusCode.INTERNAL, "REASON_STORAGE")
STORE_FULL = Refusal(grpc.StatusCode.RESOURCE_EXHAUSTED, "REASON_STORAGE")
UNKNOWN_AND_APPLIED = Refusal(grpc.StatusCode.UNAVAILABLE, None, is_applied=True)
UNKNOWN_AND_DROPPED = Refusal(grpc.StatusCode.UNAVAILABLE, None)


class Gateway(grpc.GenericRpcHandler):
    def __init__(self, target: str) -> None:
        self.refusals: dict[str, list[Refusal]] = defaultdict(list)
        self.requests: dict[str, list[bytes]] = defaultdict(list)
        self._node = grpc.insecure_channel(target, [("grpc.enable_http_proxy", 0)])
        self._server = grpc.server(ThreadPoolExecutor(2), [self])
        self.address = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        self._server.start()

    def close(self) -> None:
        self._server.stop(None).wait()
        self._node.close()

    def service(self, handler_call_details):
        path = handler_call_details.method
        return grpc.unary_unary_rpc_method_handler(
            lambda request, context: self._answer(path, request, context)
        )

    def _answer(self, path, request, context):
        method = path.rpartition("/")[2]
        self.requests[method].append(request)
        forward = self._node.unary_unary(path)
        if self.refusals[method]:
            refusal = self.refusals[method].pop(0)
            if refusal.is_applied:
                forward(request, timeout=10)
            if refusal.reason is not None:
                context.set_trailing_metadata([("ferrokit-reason", refusal.reason)])
            context.abort(refusal.code, "refused by the gateway")
        try:
            return forward(request, timeout=10)
        except grpc.RpcError as error:
            context.set_trailing_metadata(error.trailing_metadata())
            context.abort(error.code(), error.details())
