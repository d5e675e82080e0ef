package main

import (
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
)

// list reports when the last list is complete, and again when the compaction is.
func list() {
	var clients [apiServers + 1]*clientv3.Client
	for i := range clients {
		clients[i] = connect(i, grpc.WithDefaultCallOptions(grpc.ForceCodecV2(listCodec{encoding.GetCodecV2("proto")})))
	}
	started := time.Now()
	compacted := make(chan time.Duration, 1)
	go func() {
		if *compactTo > 0 {
			must(clients[apiServers].Compact(ctx, *compactTo, clientv3.WithCompactPhysical()))
		}
		compacted <- time.Since(started)
	}()
	inParallel(apiServers, apiServers, func(i int) { listPods(clients[i]) })
	report(map[string]any{"seconds": time.Since(started).Seconds()})
	report(map[string]any{"compactionSeconds": (<-compacted).Seconds()})
}

func listPods(client *clientv3.Client) {
	count, last := 0, ""
	check := func(page *clientv3.GetResponse) {
		for _, kv := range page.Kvs {
			if string(kv.Key) <= last || len(kv.Value) == 0 {
				log.Fatalf("%s is out of order after %s, or has no value", kv.Key, last)
			}
			count, last = count+1, string(kv.Key)
		}
	}
	if *pageSize > 0 {
		eachPage(client, podPrefix, check, clientv3.WithLimit(*pageSize))
	} else {
		for chunk := range must(client.GetStream(ctx, podPrefix, clientv3.WithPrefix())) {
			check((*clientv3.GetResponse)(must(chunk.RangeResponse, chunk.Err())))
		}
	}
	if count != *podCount {
		log.Fatalf("a list has %d pods instead of %d", count, *podCount)
	}
}

// eachPage reads all pages at the revision of the first, and returns that revision.
func eachPage(client *clientv3.Client, prefix string, use func(*clientv3.GetResponse), options ...clientv3.OpOption) int64 {
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix))
	for from, revision := prefix, int64(0); ; {
		page := must(client.Get(ctx, from, append(options, end, clientv3.WithRev(revision))...))
		if revision == 0 {
			revision = page.Header.Revision
		}
		use(page)
		if !page.More {
			return revision
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}
