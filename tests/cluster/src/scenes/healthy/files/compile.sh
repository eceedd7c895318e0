# Compiles the sources in ./build with the compilers of the current folder. It needs a mount namespace of its own.
mkdir -p dev proc
mount --rbind /dev dev
mount --rbind /proc proc
inside() { env -i HOME=/build/home TMPDIR=/build/home CGO_ENABLED=0 "$(command -v chroot)" . "$@"; }

mkdir build/home
inside /usr/bin/go build -o /build/client /build/client.go
inside /usr/lib/jvm/default-java/bin/java --module jdk.compiler/com.sun.tools.javac.Main /build/Client.java
# Python saves the bytecode of the modules that it imports.
inside /usr/bin/python3 -c 'import encodings.idna, http.server, logging.handlers, psycopg2, redis, subprocess, urllib.request'
rm -r build/home
