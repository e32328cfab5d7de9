"""A gRPC server whose methods fail, hang or stop reading, and a client that calls them through a gateway.

The client has one channel. A healthy stream on it stays open from the first call to the last.

Usage: grpc_failures.py. Prints the port of the server, reads the port of the gateway, and prints the results.
"""

import json
import queue
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import grpc

# No healthy call comes close to this deadline. It turns a frozen channel into a result.
PATIENCE_SECONDS = 60
MESSAGE = b"x" * 10_000


def fail(request, context):
    context.abort(grpc.StatusCode.INVALID_ARGUMENT, "unknown user: ")


def authorization(request, context):
    return dict(context.invocation_metadata())["authorization"].encode()


def hang(request, context):
    ended = threading.Event()
    if context.add_callback(ended.set):
        ended.wait()
    return b""


def chat(requests, context):
    yield from requests


handlers = {
    "Echo": grpc.unary_unary_rpc_method_handler(lambda request, _: request),
    "Fail": grpc.unary_unary_rpc_method_handler(fail),
    "Authorization": grpc.unary_unary_rpc_method_handler(authorization),
    "Hang": grpc.unary_unary_rpc_method_handler(hang),
    "Stall": grpc.stream_unary_rpc_method_handler(hang),
    "Chat": grpc.stream_stream_rpc_method_handler(chat),
}
server = grpc.server(ThreadPoolExecutor(128))
server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test.Failures", handlers)])
print(server.add_insecure_port("127.0.0.1:0"), flush=True)
server.start()

channel = grpc.insecure_channel(f"127.0.0.1:{sys.stdin.readline().strip()}")
outbox = queue.Queue()
replies = channel.stream_stream("/test.Failures/Chat")(iter(outbox.get, None), timeout=PATIENCE_SECONDS)


def healthy_stream():
    """Sends a message on the healthy stream, and returns "OK" if the message comes back."""
    outbox.put(MESSAGE)
    try:
        return "OK" if next(replies, None) == MESSAGE else "no reply"
    except grpc.RpcError as error:
        return f"{error.code().name}: {error.details()}"


def start(method, request=b"", timeout=PATIENCE_SECONDS, metadata=None):
    return channel.unary_unary(f"/test.Failures/{method}").future(request, timeout=timeout, metadata=metadata)


def outcome_of(call):
    return call.result().decode() if call.code() == grpc.StatusCode.OK else f"{call.code().name}: {call.details()}"


def trailing_spaces():
    errors = Counter(outcome_of(start("Fail")) for _ in range(20))
    metadata = outcome_of(start("Authorization", metadata=[("authorization", "Bearer ")]))
    return {"errors": errors, "metadata": metadata, "healthy stream": healthy_stream()}


def expired_deadlines():
    """Calls a method that hangs 200 times a second."""
    calls = []
    for _ in range(1_500):
        calls.append(start("Hang", timeout=0.3))
        time.sleep(0.005)
    return {"calls": Counter(call.code().name for call in calls), "healthy stream": healthy_stream()}


def stalled_uploads():
    sent = 0

    def endless():
        nonlocal sent
        while True:
            sent += 1
            yield MESSAGE

    stall = channel.stream_unary("/test.Failures/Stall")
    uploads = [stall.future(endless(), timeout=PATIENCE_SECONDS) for _ in range(10)]
    # The library does not report backpressure. It only stops asking for messages.
    sent_before = None
    while sent != sent_before:
        sent_before = sent
        time.sleep(0.5)

    calls = Counter(start("Echo", MESSAGE).code().name for _ in range(200))
    healthy = healthy_stream()
    still_open = sum(upload.cancel() for upload in uploads)
    return {"calls": calls, "open uploads": still_open, "healthy stream": healthy}


results = {
    "healthy stream": healthy_stream(),
    "trailing spaces": trailing_spaces(),
    "expired deadlines": expired_deadlines(),
    "stalled uploads": stalled_uploads(),
}
outbox.put(None)
results["end of the healthy stream"] = replies.code().name
print(json.dumps(results), flush=True)
server.stop(0)
