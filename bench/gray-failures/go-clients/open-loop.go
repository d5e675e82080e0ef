package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	quietPerSecond  = 10
	leasesPerClient = 10
)

// Half of each client's leases have each of these TTLs.
var ttlsSeconds = []int64{5, 10}

// These types are described in bench/overload.ts.
type outcomes struct {
	Sent      int     `json:"sent"`
	Served    int     `json:"served"`
	Refused   int     `json:"refused"`
	LongestMs float64 `json:"longestMs"`
}

type phase struct {
	Heavy outcomes `json:"heavy"`
	Quiet outcomes `json:"quiet"`
}

type overloadRun struct {
	Phases     []*phase      `json:"phases"`
	LeasesLost map[int64]int `json:"leasesLost"`
}

// openLoop has a heavy client at each member, and a quiet one at all. Each has leases. Each line of the input begins a phase:
//
//	closed SECONDS COUNT  the heavy clients keep this many puts in flight together, and print their rate
//	open SECONDS COUNT    they send this many puts a second together, whatever becomes of them, and print "sent"
func openLoop(endpoints []string) any {
	quiet := connect(endpoints)
	var heavy []*clientv3.Client
	for i := range endpoints {
		heavy = append(heavy, connect(endpoints[i:i+1]))
	}

	leases := map[clientv3.LeaseID]int64{}
	for _, client := range append(heavy, quiet) {
		for i := range leasesPerClient {
			ttl := ttlsSeconds[i%len(ttlsSeconds)]
			id := must(client.Grant(background, ttl)).ID
			renewals := must(client.KeepAlive(background, id))
			go func() {
				for range renewals {
				}
			}()
			leases[id] = ttl
		}
	}

	run := overloadRun{LeasesLost: map[int64]int{}}
	fmt.Println("ready")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var kind string
		var seconds, count int
		fmt.Sscan(input.Text(), &kind, &seconds, &count)
		duration := time.Duration(seconds) * time.Second
		if kind == "closed" {
			fmt.Println(countPuts(heavy, count, duration) / seconds)
			continue
		}

		p := &phase{}
		run.Phases = append(run.Phases, p)
		inFlight.Go(func() { p.Quiet.send([]*clientv3.Client{quiet}, quietPerSecond, duration) })
		p.Heavy.send(heavy, count, duration)
		fmt.Println("sent")
	}

	inFlight.Wait()
	for id, ttl := range leases {
		if must(quiet.TimeToLive(background, id)).TTL < 0 {
			run.LeasesLost[ttl]++
		}
	}
	return run
}

var (
	putCount atomic.Int64
	putValue = randomValue(256)
)

func put(client *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(background, requestTimeout)
	defer cancel()
	_, err := client.Put(ctx, fmt.Sprint("load/", putCount.Add(1)%10_000), putValue)
	return err
}

func countPuts(clients []*clientv3.Client, workerCount int, duration time.Duration) int {
	var served atomic.Int64
	var workers sync.WaitGroup
	end := time.Now().Add(duration)
	for i := range workerCount {
		workers.Go(func() {
			for time.Now().Before(end) {
				if put(clients[i%len(clients)]) == nil && time.Now().Before(end) {
					served.Add(1)
				}
			}
		})
	}
	workers.Wait()
	return int(served.Load())
}

// send returns once the last put is on its way.
func (o *outcomes) send(clients []*clientv3.Client, perSecond int, duration time.Duration) {
	began := time.Now()
	for count := 0; time.Since(began) < duration; time.Sleep(5 * time.Millisecond) {
		for ; float64(count) < time.Since(began).Seconds()*float64(perSecond); count++ {
			client := clients[count%len(clients)]
			inFlight.Go(func() {
				sent := time.Now()
				err := put(client)
				record(func() { o.add(err, time.Since(sent)) })
			})
		}
	}
}

func (o *outcomes) add(err error, took time.Duration) {
	o.Sent++
	o.LongestMs = max(o.LongestMs, took.Seconds()*1000)
	if err == nil {
		o.Served++
	} else if errors.Is(err, rpctypes.ErrTooManyRequests) {
		o.Refused++
	}
}
