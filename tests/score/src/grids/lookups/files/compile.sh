# Compiles the sources in ./build with the compilers of the current folder. It needs a mount namespace of its own.
mkdir -p dev proc
mount --rbind /dev dev
mount --rbind /proc proc
inside() { env -i PATH=/usr/bin HOME=/build/home TMPDIR=/build/home CGO_ENABLED=0 "$(command -v chroot)" . "$@"; }

mkdir build/home
if [ -e build/client.c ]; then
    inside gcc -pthread -o /build/glibc /build/client.c
    inside musl-gcc -static -o /build/musl /build/client.c
    inside gcc -pthread -DWITH_ARES -o /build/c_ares /build/client.c -lcares
    inside gcc -pthread -DWITH_NGINX -o /build/nginx /build/client.c
else
    inside go build -o /build/go /build/client.go
    inside /usr/lib/jvm/default-java/bin/java --module jdk.compiler/com.sun.tools.javac.Main /build/Client.java
fi
rm -r build/home
