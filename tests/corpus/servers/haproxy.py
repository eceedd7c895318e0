"""haproxy.py OPTION PORT:TRANSPORT:IDENTITY...: runs HAProxy before the backend at port 80."""

import os
import sys
from pathlib import Path


def listener(port: str, transport: str, identity: str) -> list[str]:
    Path(f"{port}.pem").write_text(Path(f"{identity}.crt").read_text() + Path(f"{identity}.key").read_text())
    version = "TLSv1.2" if transport.endswith("12") else "TLSv1.3"
    bind = f"bind :{port}"
    if transport != "plain":
        bind += f" ssl crt {port}.pem ssl-min-ver {version} ssl-max-ver {version}"
    if transport == "h2":
        bind += " alpn h2"
    if "mtls" in transport:
        bind += " ca-file ca.crt verify required"
    return [f"listen port{port}", bind, "http-request reject if { path /drop }", "server backend 127.0.0.1:80"]


option, *listeners = sys.argv[1:]
lines = ["global", "maxconn 400", "nbthread 1", "defaults", "mode http", "timeout connect 5s", "timeout server 60s"]
lines.append(f"timeout client {2 if option == 'idle' else 60}s")
if option == "close":
    lines.append("option httpclose")
for text in listeners:
    lines += listener(*text.split(":"))
config = Path(f"haproxy-{option}.cfg")
config.write_text("\n".join(lines) + "\n")
os.execvp("haproxy", ["haproxy", "-db", "-f", config])
