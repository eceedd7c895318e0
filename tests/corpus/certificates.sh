#!/bin/sh
# Creates throwaway certificates in the current folder.
set -eu

# Both authorities have the same name, so that clients also offer an untrusted certificate.
for name in ca other-ca; do
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=ca -addext keyUsage=keyCertSign \
        -keyout $name.key -out $name.crt
done

# issue NAME AUTHORITY DAYS DOMAIN
issue() {
    openssl req -newkey rsa:2048 -nodes -subj "/CN=$1" -keyout "$1.key" -addext "subjectAltName=DNS:*.$4" |
        openssl x509 -req -copy_extensions copy -CA "$2.crt" -CAkey "$2.key" -days "$3" -out "$1.crt"
    openssl pkcs12 -export -in "$1.crt" -inkey "$1.key" -out "$1.p12" -passout pass:secret -iter 1
}
issue client ca 2 corpus.test
issue trusted ca 2 corpus.test
issue untrusted other-ca 2 corpus.test
issue expired ca -1 corpus.test
issue wrong-name ca 2 other.test
keytool -importcert -noprompt -file ca.crt -keystore ca.p12 -storepass secret
