// Calls with net/http. README.md describes the jobs on standard input.
package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func call(client *http.Client, target, mode string) string {
	request := must(http.NewRequest("GET", target, nil))
	if mode == "expect" {
		request = must(http.NewRequest("POST", target, strings.NewReader(strings.Repeat("x", 3000))))
		request.Header.Set("Expect", "100-continue")
	}
	response, err := client.Do(request)
	if err != nil {
		return err.(*url.Error).Err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %.100q", response.StatusCode, body)
}

func run(job []string) {
	host, protocol, identity, mode := job[0], job[1], job[2], job[3]
	timeout, pause := must(time.ParseDuration(job[4]+"ms")), must(time.ParseDuration(job[5]+"ms"))
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile("ca.crt")))
	if identity != "none" {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(identity+".crt", identity+".key"))}
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = config
	if protocol == "h2c" {
		transport.Protocols = &http.Protocols{}
		transport.Protocols.SetUnencryptedHTTP2(true)
	}
	switch mode {
	case "idle":
		transport.IdleConnTimeout = 2 * time.Second
	case "no-keep-alive":
		transport.DisableKeepAlives = true
	case "resume":
		config.ClientSessionCache = tls.NewLRUClientSessionCache(8)
	case "tls12":
		config.MaxVersion = tls.VersionTLS12
	case "tunnel":
		transport.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: host + ":80"})
	}
	client := &http.Client{Transport: transport, Timeout: timeout}
	for _, target := range job[6:] {
		fmt.Println(host, call(client, target, mode))
		time.Sleep(pause)
	}
}

func main() {
	for jobs := bufio.NewScanner(os.Stdin); jobs.Scan(); {
		go run(strings.Fields(jobs.Text()))
	}
}
