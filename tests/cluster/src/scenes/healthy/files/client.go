// The client in Go. calls.rs describes its output. With arguments, it only looks up these names.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

// The key "key" in the JSON of etcd's API.
const key = `"key": "a2V5"`

func repeat(habit string, pause time.Duration, call func() error) {
	successes, failures, lastError := 0, 0, ""
	for {
		if err := call(); err != nil {
			failures++
			lastError = err.Error()
		} else {
			successes++
		}
		fmt.Println("calls", habit, successes, failures, lastError)
		time.Sleep(pause)
	}
}

// Reads the whole response, so that the connection is used again.
func finish(response *http.Response, err error) error {
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		return errors.New(response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

func get(url string) func() error {
	return func() error { return finish(http.Get(url)) }
}

func poll() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	request, _ := http.NewRequestWithContext(ctx, "GET", "http://web:8080/poll", nil)
	if err := finish(http.DefaultClient.Do(request)); ctx.Err() == nil {
		return err
	}
	return nil
}

func etcd(path, body string) (*http.Response, error) {
	return http.Post("http://etcd:2379/v3/"+path, "application/json", strings.NewReader(body))
}

// Watches a key that changes after 8 s.
func watch() error {
	response, err := etcd("watch", `{"create_request": {`+key+`}}`)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	put := make(chan error, 1)
	time.AfterFunc(8*time.Second, func() { put <- finish(etcd("kv/put", "{"+key+"}")) })
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		if strings.Contains(lines.Text(), `"events"`) {
			return <-put
		}
	}
	return errors.New("the watch ended without an event")
}

// Sends to a closed port of the node. Like statsd libraries, it ignores the errors of its connected socket.
func statsd() func() error {
	socket, err := net.Dial("udp", net.JoinHostPort(os.Getenv("NODE_ADDRESS"), "8125"))
	return func() error {
		if err == nil {
			fmt.Fprint(socket, "requests:1|c")
		}
		return err
	}
}

func lookUp(names []string) {
	failed := 0
	for _, name := range names {
		if _, err := net.LookupHost(name); err != nil {
			failed++
		}
	}
	fmt.Printf("failed %d.\n", failed)
}

func main() {
	if len(os.Args) > 1 {
		lookUp(os.Args[1:])
		return
	}
	go repeat("web", time.Second/2, get("http://web:8080/"))
	go repeat("web-long-poll", time.Second/10, poll)
	go repeat("prometheus", 2*time.Second, get("http://prometheus:9090/api/v1/query?query=up"))
	go repeat("etcd-watch", time.Second/10, watch)
	repeat("statsd", time.Second/2, statsd())
}
