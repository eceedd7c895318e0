"""A client that stays alive between calls. Arguments: protocol, address, port.

Each line of input is a command in JSON. Its result is a line with the outcomes that the client library has reported.
"""

import collections
import json
import select
import socket
import sys
from concurrent.futures import ThreadPoolExecutor

PROTOCOL, HOST, PORT = sys.argv[1], sys.argv[2], int(sys.argv[3])
# The libraries' words for each outcome. The first match counts.
ERRORS = {
    "given_up": ["timeout", "timed out", "deadline_exceeded"],
    "reset": ["reset by peer"],
    "closed": ["closed", "eof detected"],
}


class Tcp:
    """Only sends."""

    def __init__(self):
        self.link = socket.create_connection((HOST, PORT))

    def ask(self, request, _timeout):
        self.link.sendall(request.encode())

    def close(self):
        self.link.close()


class Http(Tcp):
    def __init__(self):
        import http.client
        import ssl

        self.link = http.client.HTTPConnection(HOST, PORT)
        self.link.connect()
        if PROTOCOL != "http":
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
            tls.minimum_version = tls.maximum_version = ssl.TLSVersion[PROTOCOL]
            self.link.sock = tls.wrap_socket(self.link.sock)

    def ask(self, path, timeout):
        """Reads at most the first 200 kB."""
        self.link.sock.settimeout(timeout)
        self.link.request("GET", path)
        answer = self.link.getresponse()
        answer.read(200_000)
        if not answer.isclosed():
            # Only unread data shows that the answer is not whole.
            self.link.sock.recv(1, socket.MSG_PEEK)
        assert answer.status == 200, answer.status


class ShortHttp2(Tcp):
    """Waits for the server's SETTINGS inside TLS. Its one request then has 39 bytes, as three control frames have."""

    HEADERS, SETTINGS = 1, 4

    def __init__(self):
        import ssl

        tls = ssl._create_unverified_context()
        tls.set_alpn_protocols(["h2"])
        self.link = tls.wrap_socket(socket.create_connection((HOST, PORT), 60))
        self.link.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + self.frame(self.SETTINGS, 0, 0))
        self.read_until(self.SETTINGS)
        self.link.sendall(self.frame(self.SETTINGS, 1, 0))

    @staticmethod
    def frame(kind, flags, stream, payload=b""):
        return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload

    def read_until(self, kind):
        while True:
            header = self.link.recv(9)
            length = int.from_bytes(header[:3])
            payload = self.link.recv(length) if length else b""
            if header[3] == kind:
                return payload

    def ask(self, path, timeout):
        self.link.settimeout(timeout)
        # GET, https, the path, and a host name that fills the frame (RFC 7541, appendix A).
        fields = bytes([0x82, 0x87, 4, len(path)]) + path.encode()
        host = b"h" * (28 - len(fields))
        self.link.sendall(self.frame(self.HEADERS, 5, 1, fields + bytes([1, len(host)]) + host))
        assert self.read_until(self.HEADERS)[0] == 0x88, "the status is not 200"


class Redis:
    def __init__(self):
        import redis

        self.link = redis.Connection(HOST, PORT)
        self.link.connect()

    def ask(self, command, timeout):
        self.link.send_command(*command.split())
        if not self.link.can_read(timeout):
            raise TimeoutError
        self.link.read_response()

    def close(self):
        self.link.disconnect()


class Postgres(Tcp):
    def __init__(self):
        import psycopg2

        tls = "require" if PROTOCOL == "postgres-tls" else "disable"
        self.link = psycopg2.connect(host=HOST, port=PORT, user="nobody", dbname="postgres", sslmode=tls, async_=True)
        self.wait(60)

    def wait(self, timeout):
        from psycopg2.extensions import POLL_READ

        while state := self.link.poll():
            wanted = ([self.link], []) if state == POLL_READ else ([], [self.link])
            if not any(select.select(*wanted, [], timeout)):
                raise TimeoutError

    def ask(self, query, timeout):
        cursor = self.link.cursor()
        cursor.execute(query)
        self.wait(timeout)


class Grpc(Tcp):
    def __init__(self):
        import grpc

        target = f"ipv6:[{HOST}]:{PORT}" if ":" in HOST else f"ipv4:{HOST}:{PORT}"
        # Otherwise all channels share one connection.
        options = [("grpc.use_local_subchannel_pool", 1)]
        self.link = grpc.insecure_channel(target, options)
        grpc.channel_ready_future(self.link).result(60)

    def ask(self, request, timeout):
        method = self.link.unary_unary("/Shop/Call")
        answer = method.future(request.encode())
        try:
            answer.result(timeout)
        finally:
            answer.cancel()


CONNECTIONS = {"tcp": Tcp, "h2": ShortHttp2, "redis": Redis, "postgres": Postgres, "grpc": Grpc}
Connection = CONNECTIONS.get(PROTOCOL.split("-")[0], Http)


def ask(connection, request, timeout):
    try:
        connection.ask(request, timeout)
        return "answered"
    except Exception as error:
        text = repr(error).lower()
        return next((name for name, words in ERRORS.items() if any(word in text for word in words)), text)


def call(request, timeout):
    connection = Connection()
    outcome = ask(connection, request, timeout)
    connection.close()
    return outcome


threads, pool, pending = ThreadPoolExecutor(50), [], []
for line in sys.stdin:
    outcomes = []
    match json.loads(line):
        case ["open", count]:
            pool += [Connection() for _ in range(count)]
        case ["close"]:
            while pool:
                pool.pop().close()
        case ["send", *request]:
            pending += [threads.submit(ask, connection, *request) for connection in pool]
        case ["call", count, *request]:
            pending += [threads.submit(call, *request) for _ in range(count)]
        case ["wait"]:
            outcomes, pending = [one.result() for one in pending], []
    sys.stdout.write(f"result {json.dumps(collections.Counter(outcomes))}\n")
