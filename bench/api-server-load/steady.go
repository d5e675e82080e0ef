package main

import (
	"bufio"
	"log"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The responses and events of an interval must arrive within this time after its end.
	drainLimit = 2 * time.Minute
	// An API server allows 200 writes in flight by default. Here each resource gets half of them.
	inFlightMax = apiServers * 100
	queuedMax   = 1 << 18
	retryDelay  = 100 * time.Millisecond
)

// writesPerSecond is the rate of each resource, by its prefix.
var writesPerSecond = map[string]int{podPrefix: 300, leasePrefix: 500}

// outstanding counts the responses and events that have not arrived.
var outstanding sync.WaitGroup

// failedAttempts counts the errors since the last report.
var failedAttempts atomic.Int64

// An interval collects the latencies of the writes that were issued in it, however late they complete.
type interval struct {
	sync.Mutex
	writeMs, lagMs []float64
	revision       int64
}

type write struct {
	due      time.Time
	interval *interval
}

// A schedule assigns each write to an interval, and holds back the writes that exceed a quota.
type schedule struct {
	changed *sync.Cond
	// The interval that the next report describes, and the one that new writes join.
	reported, current *interval
	// The writes that each resource has yet to issue, by its prefix; nil if there is no limit.
	quota   map[string]int
	resumed time.Time
}

// An eventID names one watcher's event for the write that replaces a revision of a key.
type eventID struct {
	apiServer int
	key       string
	replaced  int64
}

type object struct {
	sync.Mutex
	revision int64
}

// An updater writes and watches one resource, on one connection for each API server.
type updater struct {
	resource
	clients  [apiServers]*clientv3.Client
	objects  []object // These hold no pointers, so that garbage collections are too short to count as latency.
	expected sync.Map // The keys are of type eventID, and the values of type write.
}

// steady reports once when the load has begun, and then obeys these input lines:
//
//	begin           starts an interval
//	begin SECONDS   also limits the load to the number of writes that is due in so many seconds
//	mute            leaves later writes out of the report
//	end             issues the rest of a limited load, waits for all responses and events, and reports
//
// The load is suspended during that wait, so that no backlog reaches the next interval.
func steady() {
	// With more threads, Go's scheduler spins between requests on the cores that the servers need.
	runtime.GOMAXPROCS(1)
	s := &schedule{changed: sync.NewCond(&sync.Mutex{})}
	s.begin("")

	pods, leases := newUpdater(newPods()), newUpdater(newLeases())
	go pods.run(s)
	go leases.run(s)
	report(map[string]any{"isRunning": true})

	for input := bufio.NewScanner(os.Stdin); *every > 0 || input.Scan(); {
		time.Sleep(*every)
		s.changed.L.Lock()
		switch command, seconds, _ := strings.Cut(input.Text(), " "); command {
		case "begin":
			s.begin(seconds)
		case "mute":
			s.current = &interval{}
		default:
			s.end()
		}
		s.changed.L.Unlock()
	}
}

func (s *schedule) begin(seconds string) {
	s.current = &interval{}
	s.reported = s.current

	s.quota = nil
	if seconds != "" {
		s.quota = map[string]int{}
		for prefix, rate := range writesPerSecond {
			s.quota[prefix] = rate * must(strconv.Atoi(seconds))
		}
	}
	s.changed.Broadcast()
}

func (s *schedule) end() {
	for s.quota[podPrefix]+s.quota[leasePrefix] > 0 {
		s.changed.Wait()
	}
	s.reported.report()

	s.resumed = time.Now()
	s.begin("")
}

// issue waits until the resource with this prefix may write.
func (s *schedule) issue(prefix string, due time.Time) write {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()

	for s.quota != nil && s.quota[prefix] == 0 {
		s.changed.Wait()
	}
	if s.quota != nil {
		s.quota[prefix]--
		s.changed.Broadcast()
	}

	outstanding.Add(1 + apiServers)
	if due.Before(s.resumed) {
		due = s.resumed
	}
	return write{due, s.current}
}

func newUpdater(of resource) *updater {
	u := &updater{resource: of, objects: make([]object, of.count)}
	revisions := map[string]int64{}
	for i := range u.clients {
		u.clients[i] = connect(i)
	}
	revision := eachPage(u.clients[0], u.prefix, func(page *clientv3.GetResponse) {
		for _, kv := range page.Kvs {
			revisions[string(kv.Key)] = kv.ModRevision
		}
	}, clientv3.WithLimit(10_000), clientv3.WithKeysOnly())
	if len(revisions) != u.count {
		log.Fatalf("%s has %d keys instead of %d", u.prefix, len(revisions), u.count)
	}
	for n := range u.objects {
		u.objects[n].revision = revisions[u.key(n)]
	}
	for i, client := range u.clients {
		go u.watch(i, client.Watch(ctx, u.prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(revision+1)))
	}
	return u
}

// run issues writes as a Poisson process, whether or not the earlier ones have completed.
func (u *updater) run(s *schedule) {
	perSecond := float64(writesPerSecond[u.prefix])
	order, queue := rand.Perm(u.count), make(chan func(), queuedMax)
	for range inFlightMax {
		go func() {
			for update := range queue {
				update()
			}
		}()
	}
	for i, due := 0, time.Now(); ; i++ {
		due = due.Add(time.Duration(rand.ExpFloat64() / perSecond * float64(time.Second)))
		time.Sleep(time.Until(due))
		n, w := order[i%u.count], s.issue(u.prefix, due)
		due = w.due
		queue <- func() { u.update(n, w) }
	}
}

// update repeats a failed attempt, so that a failure counts as latency.
func (u *updater) update(n int, w write) {
	key := u.key(n)
	object := &u.objects[n]
	object.Lock()
	defer object.Unlock()
	for i := range apiServers {
		u.expected.Store(eventID{i, key, object.revision}, w)
	}
	value := u.value(n, object.revision)
	attempt := func() (*clientv3.TxnResponse, error) {
		unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", object.revision)
		return u.clients[n%apiServers].Txn(ctx).If(unchanged).Then(clientv3.OpPut(key, value)).Else(clientv3.OpGet(key)).Commit()
	}
	failures := 0
	response, err := attempt()
	for ; err != nil; response, err = attempt() {
		failures++
		failedAttempts.Add(1)
		time.Sleep(retryDelay)
	}
	object.revision = response.Header.Revision
	if !response.Succeeded {
		// An attempt that timed out may have been applied.
		found := response.Responses[0].GetResponseRange().Kvs
		if failures == 0 || len(found) == 0 || string(found[0].Value) != value {
			log.Fatalf("%s does not have the revision of its last write", key)
		}
		object.revision = found[0].ModRevision
	}
	w.record(&w.interval.writeMs, object.revision)
}

func (u *updater) watch(apiServer int, responses clientv3.WatchChan) {
	last := int64(0)
	for response := range responses {
		for _, event := range must(response.Events, response.Err()) {
			w, isExpected := u.expected.LoadAndDelete(eventID{apiServer, string(event.Kv.Key), event.PrevKv.GetModRevision()})
			if !isExpected || event.Kv.ModRevision <= last || len(event.PrevKv.GetValue()) == 0 {
				log.Fatalf("the event of %s at %d is repeated, out of order, or lacks its previous value", event.Kv.Key, event.Kv.ModRevision)
			}
			last = event.Kv.ModRevision
			w.(write).record(&w.(write).interval.lagMs, last)
		}
	}
	log.Fatalf("a watch of %s was closed", u.prefix)
}

func (w write) record(samplesMs *[]float64, revision int64) {
	w.interval.Lock()
	defer w.interval.Unlock()
	*samplesMs = append(*samplesMs, time.Since(w.due).Seconds()*1000)
	w.interval.revision = max(w.interval.revision, revision)
	outstanding.Done()
}

func (i *interval) report() {
	limit := time.AfterFunc(drainLimit, func() { log.Fatalf("responses or events are missing after %s", drainLimit) })
	outstanding.Wait()
	limit.Stop()
	report(map[string]any{
		"writes":         len(i.writeMs),
		"failedAttempts": failedAttempts.Swap(0),
		"revision":       i.revision,
		"writeP50Ms":     percentile(i.writeMs, 50),
		"writeP99Ms":     percentile(i.writeMs, 99),
		"lagP99Ms":       percentile(i.lagMs, 99),
	})
}

// percentile returns nil if there are no samples.
func percentile(samples []float64, percent int) *float64 {
	if len(samples) == 0 {
		return nil
	}
	slices.Sort(samples)
	return &samples[len(samples)*percent/100]
}
