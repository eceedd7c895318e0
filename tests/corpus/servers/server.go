// server OPTION PORT:TRANSPORT:IDENTITY...: serves with net/http. It is also nginx's backend and a CONNECT proxy.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

type connectionKey struct{}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func tunnel(response http.ResponseWriter, port string) {
	server := must(net.Dial("tcp", "127.0.0.1:"+port))
	client, _, _ := response.(http.Hijacker).Hijack()
	fmt.Fprint(client, "HTTP/1.1 200 Connection established\r\n\r\n")
	go func() {
		io.Copy(server, client)
		server.Close()
	}()
	io.Copy(client, server)
	client.Close()
}

func handle(response http.ResponseWriter, request *http.Request) {
	if request.Method == "CONNECT" {
		tunnel(response, request.URL.Port())
		return
	}
	io.Copy(io.Discard, request.Body)
	switch path := request.URL.Path[1:]; path {
	case "hang":
		time.Sleep(time.Hour)
	case "poll":
		time.Sleep(9 * time.Second)
	case "drop":
		request.Context().Value(connectionKey{}).(net.Conn).Close()
		return
	case "close":
		response.Header().Set("Connection", "close")
	case "small":
		response.WriteHeader(204)
		return
	case "download":
		chunk := fmt.Sprintf("%-1000s", "HTTP/1.1 503 Service Unavailable\r\n\r\n")
		response.Header().Set("Content-Length", "4000")
		response.Header().Set("X-Accel-Buffering", "no")
		for range 4 {
			response.(http.Flusher).Flush()
			time.Sleep(50 * time.Millisecond)
			fmt.Fprint(response, chunk)
		}
		return
	case "401", "404", "503":
		response.WriteHeader(must(strconv.Atoi(path)))
	}
	fmt.Fprint(response, strings.Repeat("x", 200))
}

func serve(option, port, transport, identity string) {
	config := &tls.Config{MinVersion: tls.VersionTLS13}
	server := &http.Server{Addr: ":" + port, Handler: http.HandlerFunc(handle), TLSConfig: config}
	server.ConnContext = func(parent context.Context, connection net.Conn) context.Context {
		return context.WithValue(parent, connectionKey{}, connection)
	}
	server.Protocols = &http.Protocols{}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(transport == "h2")
	server.Protocols.SetUnencryptedHTTP2(transport == "h2c")
	switch option {
	case "idle":
		server.IdleTimeout = 2 * time.Second
	case "no-tickets":
		config.SessionTicketsDisabled = true
	case "hello-retry":
		config.CurvePreferences = []tls.CurveID{tls.CurveP384}
	case "chacha20":
		config.CipherSuites = []uint16{tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256}
	case "cbc":
		config.CipherSuites = []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256}
	}
	if strings.HasSuffix(transport, "12") {
		config.MinVersion, config.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	}
	if strings.Contains(transport, "mtls") || option == "mtls" {
		config.ClientAuth, config.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
		config.ClientCAs.AppendCertsFromPEM(must(os.ReadFile("ca.crt")))
	}
	if transport == "plain" || transport == "h2c" {
		log.Fatal(server.ListenAndServe())
	}
	log.Fatal(server.ListenAndServeTLS(identity+".crt", identity+".key"))
}

func main() {
	for _, listener := range os.Args[2:] {
		parts := strings.Split(listener, ":")
		go serve(os.Args[1], parts[0], parts[1], parts[2])
	}
	select {}
}
