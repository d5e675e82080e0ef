// The load generator of bench/control-plane.ts. It imitates three Kubernetes API servers with etcd's Go client.
//
//	api-server-load load   [flags]   creates the pods and the node leases
//	api-server-load steady [flags]   updates and watches them
//	api-server-load list   [flags]   lists all pods, three times at once
//	api-server-load compact [flags]  removes all history
//
// Each command prints its results as lines of JSON, and exits with status 1 if a check fails.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"log"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const apiServers = 3

var (
	endpoints = flag.String("endpoints", "", "the members' client URLs, separated by commas")
	keys      = flag.String("keys", "", "the directory of server.crt and server.key, which are the CA and the client certificate too")
	podCount  = flag.Int("pods", 150_000, "the number of pods")
	nodeCount = flag.Int("nodes", 5000, "the number of node leases")
	every     = flag.Duration("every", 0, "steady: report at this interval, instead of as the input asks")
	pageSize  = flag.Int64("page", 10_000, "list: the pods in a page; 0 selects RangeStream")
	compactTo = flag.Int64("compact", 0, "list: compact to this revision during the lists")

	ctx = context.Background()
)

func main() {
	commands := map[string]func(){"load": load, "steady": steady, "list": list, "compact": compact}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		log.Fatal("usage: api-server-load load|steady|list|compact -endpoints URL [flags]")
	}
	flag.CommandLine.Parse(os.Args[2:])
	if *endpoints == "" {
		log.Fatal("-endpoints is required")
	}
	// The ballast makes garbage collections rare, because they take CPU time from the servers.
	ballast := make([]byte, 64<<20)
	commands[os.Args[1]]()
	runtime.KeepAlive(ballast)
}

// load ends with 20,000 single writes. etcd would otherwise keep the large transactions in memory as the tail of its
// Raft log, even after a restart.
func load() {
	const batch, singleWrites = 50, 20_000
	client, pods, leases := connect(0), newPods(), newLeases()
	var total atomic.Int64
	inParallel(4, (pods.count+batch-1)/batch, func(i int) {
		var puts []clientv3.Op
		for n := i * batch; n < min((i+1)*batch, pods.count); n++ {
			value := pods.value(n, 0)
			total.Add(int64(len(value)))
			puts = append(puts, clientv3.OpPut(pods.key(n), value))
		}
		must(client.Txn(ctx).Then(puts...).Commit())
	})
	inParallel(200, max(singleWrites, leases.count), func(i int) {
		must(client.Put(ctx, leases.key(i%leases.count), leases.value(i%leases.count, int64(i))))
	})
	revision := must(client.Get(ctx, leases.key(0))).Header.Revision
	must(client.Compact(ctx, revision, clientv3.WithCompactPhysical()))
	report(map[string]any{"meanPodBytes": total.Load() / int64(pods.count)})
}

func compact() {
	client := connect(0)
	revision := must(client.Get(ctx, leasePrefix)).Header.Revision
	must(client.Compact(ctx, revision, clientv3.WithCompactPhysical()))
	report(map[string]any{"revision": revision})
}

// connect opens a new connection to the member of an API server.
func connect(apiServer int, options ...grpc.DialOption) *clientv3.Client {
	urls := strings.Split(*endpoints, ",")
	config := clientv3.Config{Endpoints: []string{urls[apiServer%len(urls)]}, Logger: zap.NewNop(), DialOptions: options}
	if *keys != "" {
		pair := must(tls.LoadX509KeyPair(filepath.Join(*keys, "server.crt"), filepath.Join(*keys, "server.key")))
		config.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AddCert(pair.Leaf)
	}
	client := must(clientv3.New(config))
	limited, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	must(client.Get(limited, "/registry/health"))
	return client
}

func inParallel(workers, count int, do func(i int)) {
	var next atomic.Int64
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for i := next.Add(1); i <= int64(count); i = next.Add(1) {
				do(int(i - 1))
			}
		})
	}
	all.Wait()
}

func report(figures map[string]any) {
	must(os.Stdout.Write(append(must(json.Marshal(figures)), '\n')))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
