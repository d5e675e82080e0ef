package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"log"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

const (
	leaseTTLSeconds = 10
	// How long an application waits before it reopens a watch or a keep-alive that the client has closed.
	reopenDelay = 100 * time.Millisecond
)

// Every second request is a put, and the others are linearizable reads.
type load struct {
	requestsPerSecond, valueBytes, leasesPerMember int
	// The prefix of keys that are written through every member.
	watched string
}

var (
	mainLoad = load{requestsPerSecond: 60, valueBytes: 2000, leasesPerMember: 16, watched: "clients/go/puts/"}
	sideLoad = load{requestsPerSecond: 3, valueBytes: 8, leasesPerMember: 1, watched: "clients/no-retry"}

	// Guards all histories.
	recording sync.Mutex
	inFlight  sync.WaitGroup
)

// These types are described in history.ts.
type history struct {
	Name     string    `json:"name"`
	Requests []request `json:"requests"`
	Watches  []*watch  `json:"watches"`
	Leases   []*lease  `json:"leases"`
}

type request struct {
	SentMs  int64  `json:"sentMs"`
	EndedMs int64  `json:"endedMs"`
	PutKey  string `json:"putKey,omitempty"`
	Error   string `json:"error,omitempty"`
}

type watch struct {
	Prefix     string           `json:"prefix"`
	ReceivedMs map[string]int64 `json:"receivedMs"`
	CloseCount int              `json:"closeCount"`
}

type lease struct {
	Key       string `json:"key"`
	Stream    int    `json:"stream"`
	IsGivenUp bool   `json:"isGivenUp"`
	id        clientv3.LeaseID
}

func steady(endpoints []string) any {
	histories := make([]*history, 1+len(endpoints))
	atOnce(len(histories), func(i int) {
		if i == 0 {
			histories[i] = startClient("go", endpoints, mainLoad)
		} else {
			histories[i] = startClient(fmt.Sprint("go@m", i), endpoints[i-1:i], sideLoad)
		}
	})
	// These start last, because the others must see all their puts.
	for i, endpoint := range endpoints {
		histories = append(histories, startBareClient(fmt.Sprint("no-retry@m", i+1), endpoint))
	}

	runUntilInputEnds()
	inFlight.Wait()
	recording.Lock()
	return histories
}

func newHistory(name string) *history {
	return &history{Name: name, Watches: []*watch{}, Leases: []*lease{}}
}

// startClient begins with the same streams at every member, so that no result depends on where a stream happens to be.
func startClient(name string, endpoints []string, l load) *history {
	h := newHistory(name)
	client := connect(endpoints)
	for connected := map[uint64]bool{}; len(connected) < len(endpoints); {
		connected[must(client.Get(background, name)).Header.MemberId] = true
	}

	// On a busy machine, the first leases would expire while the others are granted one by one.
	h.Leases = make([]*lease, len(endpoints)*l.leasesPerMember)
	atOnce(len(h.Leases), func(i int) {
		key := fmt.Sprint("clients/", name, "/leases/", i)
		id := must(client.Grant(background, leaseTTLSeconds)).ID
		must(client.Put(background, key, "", clientv3.WithLease(id)))
		h.Leases[i] = &lease{Key: key, Stream: i % len(endpoints), id: id}
	})

	atEachMember(endpoints, func(stream int) uint64 { return h.keepAlive(client, stream) })
	atEachMember(endpoints, func(int) uint64 { return h.watch(background, client, l.watched) })
	atEachMember(endpoints, func(int) uint64 { return h.watch(clientv3.WithRequireLeader(background), client, l.watched) })
	inFlight.Go(func() { h.sendRequests(client, l) })
	return h
}

// startBareClient uses gRPC without etcd's retries, as the clients of most other languages do.
func startBareClient(name, endpoint string) *history {
	h := newHistory(name)
	security := grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: roots}))
	connection := must(grpc.NewClient(strings.TrimPrefix(endpoint, "https://"), security, grpc.WithDisableRetry()))
	kv := clientv3.NewKVFromKVClient(pb.NewKVClient(connection), nil)
	inFlight.Go(func() { h.sendRequests(kv, sideLoad) })
	return h
}

// atEachMember relies on the client's round robin, and checks it. `open` returns the ID of the member that it reached.
func atEachMember(endpoints []string, open func(stream int) uint64) {
	reached := map[uint64]bool{}
	for stream := range endpoints {
		reached[open(stream)] = true
	}
	if len(reached) < len(endpoints) {
		log.Fatal("the streams have not spread over all members")
	}
}

func (h *history) putPrefix() string {
	return "clients/" + h.Name + "/puts/"
}

// sendRequests is an open loop: no request waits for another.
func (h *history) sendRequests(kv clientv3.KV, l load) {
	ticks := time.Tick(time.Second / time.Duration(l.requestsPerSecond))
	for i := 0; running.Err() == nil; i++ {
		inFlight.Go(func() {
			ctx, cancel := context.WithTimeout(background, requestTimeout)
			defer cancel()

			r := request{SentMs: time.Now().UnixMilli()}
			operation := clientv3.OpGet(h.putPrefix() + "0")
			if i%2 == 0 {
				r.PutKey = fmt.Sprint(h.putPrefix(), i)
				operation = clientv3.OpPut(r.PutKey, randomValue(l.valueBytes))
			}
			if _, err := kv.Do(ctx, operation); err != nil {
				r.Error = err.Error()
			}
			r.EndedMs = time.Now().UnixMilli()
			record(func() { h.Requests = append(h.Requests, r) })
		})
		<-ticks
	}
}

func (h *history) watch(ctx context.Context, client *clientv3.Client, prefix string) (memberID uint64) {
	w := &watch{Prefix: prefix, ReceivedMs: map[string]int64{}}
	h.Watches = append(h.Watches, w)
	watcher := clientv3.NewWatcher(client)
	responses := watcher.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	created := <-responses

	go func() {
		revision := created.Header.Revision
		for {
			for response := range responses {
				for _, event := range response.Events {
					revision = event.Kv.ModRevision
					record(func() { w.ReceivedMs[string(event.Kv.Key)] = time.Now().UnixMilli() })
				}
			}
			record(func() { w.CloseCount++ })
			time.Sleep(reopenDelay)
			responses = watcher.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(revision+1))
		}
	}()
	return created.Header.MemberId
}

// keepAlive goes on renewing a lease that the client has given up, which shows whether the server revokes it too.
func (h *history) keepAlive(client *clientv3.Client, stream int) (memberID uint64) {
	lessor := clientv3.NewLeaseFromLeaseClient(clientv3.RetryLeaseClient(client), client, requestTimeout)
	for _, l := range h.Leases {
		if l.Stream != stream {
			continue
		}
		renewals := must(lessor.KeepAlive(background, l.id))
		if memberID == 0 {
			first, isAlive := <-renewals
			if !isAlive {
				log.Fatal("a lease was lost before its first renewal")
			}
			memberID = first.MemberId
		}
		go func() {
			for {
				for range renewals {
				}
				record(func() { l.IsGivenUp = true })
				time.Sleep(reopenDelay)
				renewals = must(lessor.KeepAlive(background, l.id))
			}
		}()
	}
	return memberID
}

func record(change func()) {
	recording.Lock()
	defer recording.Unlock()
	change()
}

func randomValue(size int) string {
	value := make([]byte, size)
	rand.Read(value)
	return string(value)
}
