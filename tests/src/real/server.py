"""The servers that Debian has only as libraries. The argument is the protocol."""

import sys
import time


def serve_grpc():
    from concurrent.futures import ThreadPoolExecutor

    import grpc

    def call(request, _context):
        if request.startswith(b"hang"):
            print("hanging")
            time.sleep(300)
        return b"x" * 100

    methods = {"Call": grpc.unary_unary_rpc_method_handler(call)}
    server = grpc.server(ThreadPoolExecutor(100), [grpc.method_handlers_generic_handler("Shop", methods)])
    server.add_insecure_port("[::]:50051")
    server.start()
    print("listening")
    server.wait_for_termination(300)


def serve_https():
    import http.server
    import socketserver
    import ssl
    import threading

    for port, mode in (8000, ssl.CERT_NONE), (8001, ssl.CERT_REQUIRED):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain("cert.pem", "key.pem")
        tls.verify_mode = mode
        server = socketserver.TCPServer(("", port), http.server.SimpleHTTPRequestHandler)
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
    print("listening")


{"grpc": serve_grpc, "https": serve_https}[sys.argv[1]]()
