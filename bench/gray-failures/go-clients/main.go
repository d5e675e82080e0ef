// The clients of bench/gray-failures.ts that use etcd's Go client.
//
//	go-clients steady   CA ENDPOINT...   the measured clients; prints what each saw, as JSON
//	go-clients greedy   CA ENDPOINT      one client that lists without pause; prints the number of its responses
//	go-clients overload CA ENDPOINT...   more puts than the members can serve; prints the number that were late or failed
//	go-clients open-loop CA ENDPOINT...  the load of bench/overload.ts, as its input says
//
// Each command prints "ready", runs until its input ends, and then prints its result.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const requestTimeout = 5 * time.Second

var (
	background    = context.Background()
	running, stop = context.WithCancel(background)
	roots         = x509.NewCertPool()
)

func main() {
	commands := map[string]func([]string) any{"steady": steady, "greedy": greedy, "overload": overload, "open-loop": openLoop}
	if len(os.Args) < 4 || commands[os.Args[1]] == nil {
		log.Fatal("usage: go-clients steady|greedy|overload|open-loop CA ENDPOINT...")
	}
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Args[2])))
	result := commands[os.Args[1]](os.Args[3:])
	fmt.Printf("%s\n", must(json.Marshal(result)))
}

func runUntilInputEnds() {
	fmt.Println("ready")
	io.Copy(io.Discard, os.Stdin)
	stop()
}

func greedy(endpoints []string) any {
	const keyCount, listsInFlight = 500, 200
	client := connect(endpoints)
	atOnce(keyCount, func(i int) {
		must(client.Put(background, fmt.Sprint("greedy/", i), randomValue(2000)))
	})

	var responses atomic.Int64
	repeat(listsInFlight, func(int) {
		if _, err := client.Get(running, "greedy/", clientv3.WithPrefix()); err == nil {
			responses.Add(1)
		}
	})
	runUntilInputEnds()
	return responses.Load()
}

func overload(endpoints []string) any {
	const clientCount, txnsInFlight, putsInTxn = 30, 100, 64
	var bad atomic.Int64
	for range clientCount {
		client := connect(endpoints)
		repeat(txnsInFlight, func(worker int) {
			var puts []clientv3.Op
			for i := range putsInTxn {
				puts = append(puts, clientv3.OpPut(fmt.Sprint("overload/", worker, "/", i), "x"))
			}
			sent := time.Now()
			if _, err := client.Txn(background).Then(puts...).Commit(); err != nil || time.Since(sent) > time.Second {
				bad.Add(1)
			}
		})
	}
	runUntilInputEnds()
	return bad.Load()
}

func atOnce(count int, work func(i int)) {
	var all sync.WaitGroup
	for i := range count {
		all.Go(func() { work(i) })
	}
	all.Wait()
}

func repeat(workerCount int, work func(worker int)) {
	for worker := range workerCount {
		go func() {
			for running.Err() == nil {
				work(worker)
			}
		}()
	}
}

// connect uses the keepalive settings of Kubernetes' API server.
func connect(endpoints []string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{
		Endpoints:            endpoints,
		TLS:                  &tls.Config{RootCAs: roots},
		DialKeepAliveTime:    30 * time.Second,
		DialKeepAliveTimeout: 10 * time.Second,
		Logger:               zap.NewNop(),
	}))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
