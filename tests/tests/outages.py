"""The clients and servers of `outages.rs`. The argument is `client` or `server`, and `cell.json` has the settings.

SIGUSR1 begins the outage. A client then asks for the fault in a share of its calls, and a DNS server denies that share of the
lookups. After SIGTERM, a client waits for its calls that have a timeout, and exits.
"""

import json
import os
import random
import signal
import socket
import struct
import sys
import threading
import time
from pathlib import Path
from types import SimpleNamespace

CELL = SimpleNamespace(**json.loads(Path("cell.json").read_text()))
PORT = {"tls": 443, "grpc": 50051, "redis": 6379}.get(CELL.protocol, 80)
CALLS_PER_SECOND = 5
# Only a call that is meant to hang gets the cell's timeout, so a slow machine changes no result.
PATIENCE = 30
LIFETIME = 900


def log(line):
    os.write(1, f"{line}\n".encode())


def faults():
    """True for each call that must fail. Each 20 calls have the exact share, at random places."""
    dice = random.Random(CELL.seed)
    while not CELL.broken:
        yield False
    while True:
        yield from (place < CELL.percent // 5 for place in dice.sample(range(20), 20))


def serve_http():
    import http.server
    import socketserver

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version, wbufsize = "HTTP/1.1", -1

        def do_GET(self):
            if self.path == "/hang":
                self.rfile.read()
            elif self.path == "/reset":
                self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                self.close_connection = True
            else:
                self.send_response_only(503 if self.path == "/status" else 200)
                self.send_header("Content-Length", "200")
                self.end_headers()
                self.wfile.write(b"x" * 200)

    class Server(socketserver.ThreadingTCPServer):
        request_queue_size = 128

        def shutdown_request(self, request):
            """The default would send a FIN before the reset."""
            request.close()

    server = Server(("", PORT), Handler)
    if CELL.protocol == "tls":
        import ssl

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain("cert.pem", "key.pem")
        tls.set_alpn_protocols(["http/1.1"])
        # A session ticket that follows the request looks like its answer.
        tls.num_tickets = 0
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    log("ready")
    server.serve_forever()


def serve_names(link):
    """Gives each name the server's own address."""
    record = struct.pack("!HHHIH", 0xC00C, 1, 1, 5, 4) + socket.inet_aton(CELL.addresses[0])
    plan = faults()
    while True:
        query, client = link.recvfrom(512)
        question = query[12 : query.index(0, 12) + 5]
        flags, records = (0x8583, []) if next(plan) else (0x8580, [record])
        header = query[:2] + struct.pack("!5H", flags, 1, len(records), 0, 0)
        link.sendto(b"".join([header, question, *records]), client)


def serve_grpc():
    from concurrent.futures import ThreadPoolExecutor

    import grpc

    def call(request, context):
        ended = threading.Event()
        if request == b"hang" and context.add_callback(ended.set):
            ended.wait()
        return b"x" * 200

    methods = {"Call": grpc.unary_unary_rpc_method_handler(call)}
    server = grpc.server(ThreadPoolExecutor(100), [grpc.method_handlers_generic_handler("Shop", methods)])
    server.add_insecure_port(f"0.0.0.0:{PORT}")
    server.start()
    log("ready")
    server.wait_for_termination()


def server():
    if CELL.protocol == "dns":
        link = socket.socket(type=socket.SOCK_DGRAM)
        link.bind(("", 53))
        threading.Thread(target=serve_names, args=[link]).start()
    serve_grpc() if CELL.protocol == "grpc" else serve_http()


def http_client():
    import http.client
    import ssl

    tls = ssl._create_unverified_context()
    tls.set_alpn_protocols(["http/1.1"])

    def call(address, request, timeout):
        if CELL.protocol == "dns":
            address = socket.getaddrinfo(CELL.name, PORT, socket.AF_INET)[0][4][0]
        if CELL.protocol == "tls":
            link = http.client.HTTPSConnection(address, PORT, timeout=PATIENCE, context=tls)
        else:
            link = http.client.HTTPConnection(address, PORT, timeout=PATIENCE)
        try:
            link.connect()
            link.sock.settimeout(timeout)
            link.request("GET", f"/{request}")
            answer = link.getresponse()
            answer.read()
            assert answer.status == 200, answer.status
        finally:
            link.close()

    return call


def grpc_client():
    import grpc

    def connect(address):
        return grpc.insecure_channel(f"ipv4:{address}:{PORT}", [("grpc.use_local_subchannel_pool", 1)])

    shared = {address: connect(address) for address in CELL.addresses}

    def call(address, request, timeout):
        # On a shared connection, tracer counts a call that hangs only once it is cancelled and another is answered.
        if CELL.percent == 100 or CELL.timeout is None:
            with connect(address) as link:
                return link.unary_unary("/Shop/Call").future(request.encode()).result(timeout)
        method = shared[address].unary_unary("/Shop/Call")
        answer = method.future(request.encode())
        try:
            answer.result(timeout)
        except grpc.FutureTimeoutError:
            answer.cancel()
            method(b"alive", PATIENCE)
            raise

    return call


def redis_client():
    import redis

    def call(address, request, timeout):
        login = {"username": "unknown" if request == "login" else "default", "password": "secret"}
        link = redis.Connection(address, PORT, socket_timeout=timeout, **(login if CELL.fault == "login" else {}))
        try:
            link.send_command(*(["BLPOP", "jobs", 0] if request == "hang" else ["GET", "cart"]))
            link.read_response()
        finally:
            link.disconnect()

    return call


def client():
    """Logs `call START END RESULT` for each call. One that will wait for ever is logged at its start."""
    call = {"grpc": grpc_client, "redis": redis_client}.get(CELL.protocol, http_client)()
    workers, stop = threading.Semaphore(CELL.workers), []

    def work(address, request, timeout):
        start, result = time.time(), "answered"
        if timeout is None:
            log(f"call {start} {start} waits")
        try:
            call(address, request, timeout)
        except Exception as error:
            result = f"failed {error!r}"
        log(f"call {start} {time.time()} {result}" if timeout else f"the lab failed: a wait has ended: {result}")
        workers.release()

    signal.signal(signal.SIGTERM, lambda *_: stop.append(True))
    log("ready")
    plan, threads = faults(), []
    while not stop:
        if workers.acquire(blocking=False):
            request = CELL.fault if next(plan) and CELL.protocol != "dns" else "ok"
            timeout = CELL.timeout if request == "hang" else PATIENCE
            thread = threading.Thread(target=work, args=[CELL.addresses[-1 if CELL.broken else 0], request, timeout])
            thread.start()
            threads += [thread] if timeout else []
        time.sleep(1 / CALLS_PER_SECOND)
    for thread in threads:
        thread.join()
    # The exit gives up the calls without a timeout. The last of them must have waited for a while.
    time.sleep(1)
    log("stopped")
    os._exit(0)


signal.alarm(LIFETIME)
signal.signal(signal.SIGUSR1, lambda *_: setattr(CELL, "broken", True))
{"client": client, "server": server}[sys.argv[1]]()
