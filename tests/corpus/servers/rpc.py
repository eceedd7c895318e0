"""rpc.py OPTION PORT:TRANSPORT:IDENTITY...: serves with grpcio. Messages are raw bytes."""

import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc


def repeat(message: bytes, pause: float) -> Iterator[bytes]:
    for _ in range(3):
        yield message
        time.sleep(pause)


METHODS = {
    "ok": grpc.unary_unary_rpc_method_handler(lambda message, _: message),
    "hang": grpc.unary_unary_rpc_method_handler(lambda *_: time.sleep(60)),
    "cancel": grpc.unary_stream_rpc_method_handler(lambda message, _: repeat(message, 5)),
    "server-stream": grpc.unary_stream_rpc_method_handler(lambda message, _: repeat(message, 0.15)),
    "client-stream": grpc.stream_unary_rpc_method_handler(lambda messages, _: b"".join(messages)),
    "two-way-stream": grpc.stream_stream_rpc_method_handler(lambda messages, _: messages),
}

options = [("grpc.max_connection_age_ms", 1000)] if sys.argv[1] == "max-age" else []
server = grpc.server(ThreadPoolExecutor(100), [grpc.method_handlers_generic_handler("corpus", METHODS)], None, options)
for listener in sys.argv[2:]:
    port, transport, identity = listener.split(":")
    if transport == "h2c":
        server.add_insecure_port(f"0.0.0.0:{port}")
    else:
        pair = Path(f"{identity}.key").read_bytes(), Path(f"{identity}.crt").read_bytes()
        server.add_secure_port(f"0.0.0.0:{port}", grpc.ssl_server_credentials([pair]))
server.start()
server.wait_for_termination()
