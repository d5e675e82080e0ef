package main

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// gray is Go's row of tests/harness/gray/client-matrix.ts, which says what it prints.
func gray(session *concurrency.Session, args []string) error {
	client, prefix := session.Client(), args[0]
	lease, err := client.Grant(context.Background(), 20)
	if err != nil {
		return err
	}
	if _, err := client.Put(context.Background(), prefix+"/leader", "a", clientv3.WithLease(lease.ID)); err != nil {
		return err
	}
	renewals, err := client.KeepAlive(context.Background(), lease.ID)
	if err != nil {
		return err
	}

	go func() {
		for range renewals {
		}
		fmt.Println("lost")
	}()
	go func() {
		for range client.Watch(context.Background(), prefix+"/config") {
			fmt.Println("saw")
		}
		fmt.Println("error the watch has ended")
	}()

	for {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		_, err := client.Put(ctx, prefix+"/written", "")
		cancel()
		if err == nil {
			fmt.Println("wrote")
		} else {
			fmt.Println("failed", err)
		}
		time.Sleep(300 * time.Millisecond)
	}
}
