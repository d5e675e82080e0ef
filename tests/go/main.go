// Command go-client uses etcd's own Go client, beside which the tests put ours. Each command prints a line for every step, and
// waits for a line on standard input before it lets go of what it has.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// A command gets its arguments behind the endpoints and the time to live of its session, in seconds.
type command func(session *concurrency.Session, args []string) error

var commands = map[string]command{
	"lock":  lock,
	"elect": elect,
	"load":  load,
	"gray":  gray,

	"hold":          hold,
	"wait":          wait,
	"double":        double,
	"enqueue":       enqueue,
	"dequeue":       dequeue,
	"prioritize":    prioritize,
	"dequeue-first": dequeueFirst,
	"endpoint":      endpoint,
	"resolve":       resolve,
}

func main() {
	if len(os.Args) < 3 || commands[os.Args[1]] == nil {
		fail(fmt.Errorf("usage: go-client COMMAND ENDPOINTS [ARGUMENTS]"))
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   strings.Split(os.Args[2], ","),
		DialTimeout: 10 * time.Second,
	})
	if err != nil {
		fail(err)
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
	if err != nil {
		fail(err)
	}
	if err := commands[os.Args[1]](session, os.Args[3:]); err != nil {
		fail(err)
	}
	session.Close()
	client.Close()
}

var input = bufio.NewScanner(os.Stdin)

// awaitLine waits for the next line on standard input, or its end.
func awaitLine() string {
	input.Scan()
	return input.Text()
}

func fail(err error) {
	fmt.Println("error:", err)
	os.Exit(1)
}

var background = context.Background()
