#!/bin/sh
# nginx.sh OPTION PORT:TRANSPORT:IDENTITY...: a proxy in front of the Go server.
set -eu
option=$1
shift
case $option in
    close) settings="keepalive_timeout 0;" ;;
    idle) settings="keepalive_timeout 2;" ;;
    no-tickets) settings="ssl_session_tickets off; ssl_conf_command NumTickets 0;" ;;
    hello-retry) settings="ssl_ecdh_curve secp384r1;" ;;
    chacha20) settings="ssl_ciphers ECDHE-RSA-CHACHA20-POLY1305;" ;;
    cbc) settings="ssl_ciphers ECDHE-RSA-AES128-SHA256:ECDHE-RSA-AES128-SHA;" ;;
    unknown-sni) settings="ssl_reject_handshake on;" ;;
    *) settings= ;;
esac

servers=$(printf '%s\n' "$@" | while IFS=: read -r port transport identity; do
    listen=ssl version=TLSv1.3 verify=off
    case $transport in
        plain) listen= ;;
        *12) version=TLSv1.2 ;;
        h2) listen="ssl http2" ;;
        h2c) listen=http2 ;;
    esac
    case $transport$option in *mtls*) verify=on ;; esac
    echo "server {
        listen $port $listen;
        ssl_protocols $version;
        ssl_certificate $identity.crt;
        ssl_certificate_key $identity.key;
        ssl_client_certificate ca.crt;
        ssl_verify_client $verify;
        location / { proxy_pass http://127.0.0.1:80; }
        location /drop { return 444; }
    }"
done)

cat > "nginx-$option.conf" <<END
daemon off;
master_process off;
pid $PWD/nginx-$option.pid;
events { worker_connections 1000; }
http { access_log off; $settings $servers }
END
exec nginx -e stderr -c "$PWD/nginx-$option.conf"
