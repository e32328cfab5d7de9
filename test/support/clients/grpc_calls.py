"""A gRPC server, and a client that calls it through a gateway, both over TLS.

Usage: grpc_calls.py CA CERT KEY. Prints the port of the server, reads the port of the gateway, and prints the results.
"""

import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import grpc

ca, cert, key = (open(path, "rb").read() for path in sys.argv[1:])
cancelled = threading.Event()


def unary(request, context):
    context.set_trailing_metadata([("seen-bin", dict(context.invocation_metadata()).get("sent-bin", b""))])
    return request


def download(request, context):
    context.add_callback(cancelled.set)
    yield request
    while context.is_active():
        time.sleep(0.01)


def chat(requests, context):
    for first in requests:
        yield first + next(requests)


handlers = {
    "Unary": grpc.unary_unary_rpc_method_handler(unary),
    "Limited": grpc.unary_unary_rpc_method_handler(unary),
    "Download": grpc.unary_stream_rpc_method_handler(download),
    "Upload": grpc.stream_unary_rpc_method_handler(lambda requests, _: b"".join(requests)),
    "Chat": grpc.stream_stream_rpc_method_handler(chat),
}
server = grpc.server(ThreadPoolExecutor(32))
server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test.Echo", handlers)])
print(server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(key, cert)])), flush=True)
server.start()

# Three attempts, almost without a pause unless the server asks for one.
retries = {
    "maxAttempts": 3,
    "initialBackoff": "0.01s",
    "maxBackoff": "0.01s",
    "backoffMultiplier": 1,
    "retryableStatusCodes": ["RESOURCE_EXHAUSTED"],
}
service_config = {"methodConfig": [{"name": [{"service": "test.Echo", "method": "Limited"}], "retryPolicy": retries}]}
channel = grpc.secure_channel(
    f"127.0.0.1:{sys.stdin.readline().strip()}",
    grpc.ssl_channel_credentials(ca),
    [("grpc.service_config", json.dumps(service_config)), ("grpc.keepalive_time_ms", 1000)],
)


def status_of(call):
    try:
        call()
    except grpc.RpcError as error:
        return f"{error.code().name}: {error.details()}"
    return "OK"


def conversation():
    replied = threading.Semaphore(2)

    def requests():
        for text in (b"a", b"b", b"c", b"d"):
            replied.acquire()
            yield text

    replies = []
    for reply in channel.stream_stream("/test.Echo/Chat")(requests()):
        replies.append(reply.decode())
        replied.release(2)
    return replies


def cancellation():
    call = channel.unary_stream("/test.Echo/Download")(b"first")
    first = next(call)
    call.cancel()
    return first == b"first" and cancelled.wait(10)


echo = channel.unary_unary("/test.Echo/Unary")
limited = channel.unary_unary("/test.Echo/Limited")
binary = bytes(range(256))
large = b"x" * 3_000_000
_, call = echo.with_call(b"hello", metadata=[("sent-bin", binary)])
results = {
    "metadata": dict(call.trailing_metadata())["seen-bin"] == binary,
    "large messages": echo(large) == large,
    "parallel calls": len({future.result() for future in [echo.future(b"%d" % i) for i in range(300)]}),
    "upload": channel.stream_unary("/test.Echo/Upload")(iter([b"a", b"b"])).decode(),
    "conversation": conversation(),
    "cancellation": cancellation(),
    "deadline": status_of(lambda: list(channel.unary_stream("/test.Echo/Download")(b"", timeout=0.2))),
    "retries": [status_of(lambda: limited(b"")) for _ in range(2)],
    "unknown method": status_of(lambda: channel.unary_unary("/test.Echo/Missing")(b"")),
    "unknown route": status_of(lambda: channel.unary_unary("/other.Service/Method")(b"")),
}
print(json.dumps(results), flush=True)
server.stop(0)
