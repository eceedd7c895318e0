"""web.py python|websockets OPTION PORT:TRANSPORT:IDENTITY...: serves with http.server or the websockets package."""

import ssl
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from websockets.sync.server import ServerConnection, serve

library, option, *listeners = sys.argv[1:]
CIPHERS = {"chacha20": "ECDHE-RSA-CHACHA20-POLY1305", "cbc": "ECDHE-RSA-AES256-SHA384:ECDHE-RSA-AES128-SHA"}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    timeout = 2 if option == "idle" else None

    def do_GET(self) -> None:
        path = self.path[1:]
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        time.sleep({"hang": 3600, "poll": 9}.get(path, 0))
        if path == "drop":
            self.close_connection = True
        elif path == "small":
            self.send_response_only(204)
            self.end_headers()
        else:
            self.send_response(int(path) if path.isdigit() else 200)
            self.send_header("Content-Length", "200")
            if path == "close":
                self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(b"x" * 200)

    do_POST = do_GET


def handle_websocket(socket: ServerConnection) -> None:
    assert socket.request
    if socket.request.path == "/push":
        for _ in range(3):
            socket.send("x" * 120)
            time.sleep(1.5)
    for message in socket:
        if socket.request.path == "/echo":
            socket.send(message)


def tls_context(transport: str, identity: str) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{identity}.crt", f"{identity}.key")
    tls.minimum_version = tls.maximum_version = ssl.TLSVersion["TLSv1_2" if transport.endswith("12") else "TLSv1_3"]
    if "mtls" in transport:
        tls.verify_mode = ssl.CERT_REQUIRED
        tls.load_verify_locations("ca.crt")
    if option == "no-tickets":
        tls.num_tickets = 0
        tls.options |= ssl.OP_NO_TICKET
    elif option == "hello-retry":
        tls.set_ecdh_curve("secp384r1")
    elif option in CIPHERS:
        tls.set_ciphers(CIPHERS[option])
    return tls


def listen(port: str, transport: str, identity: str) -> None:
    tls = None if transport == "plain" else tls_context(transport, identity)
    if library == "websockets":
        serve(handle_websocket, "", int(port), ssl=tls).serve_forever()
    else:
        server = ThreadingHTTPServer(("", int(port)), Handler)
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        server.serve_forever()


for listener in listeners:
    threading.Thread(target=listen, args=listener.split(":")).start()
threading.Event().wait()
