// The Go worker. The protocol is in src/worker.rs.
package main

import (
	"context"
	"fmt"
	"log"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"leasehold"
)

const ttl = 30 * time.Second

// cycle acquires and releases a lock.
type cycle func(ctx context.Context, name string) error

var implementations = map[string]func(url string) cycle{"leasehold": openLeasehold, "redsync": openRedsync}

func openLeasehold(url string) cycle {
	client, err := leasehold.Connect(url)
	check(err)
	return func(ctx context.Context, name string) error {
		lease, err := client.Lock(name, leasehold.TTL(ttl)).Acquire(ctx)
		if err == nil {
			_, err = lease.Release()
		}
		return err
	}
}

// openRedsync gives each task a connection, because the default pool would make 64 of them queue.
func openRedsync(url string) cycle {
	client := redis.NewClient(&redis.Options{Addr: strings.TrimPrefix(url, "redis://"), PoolSize: 64})
	locks := redsync.New(goredis.NewPool(client))
	return func(ctx context.Context, name string) error {
		mutex := locks.NewMutex("redsync:"+name, redsync.WithExpiry(ttl))
		err := mutex.LockContext(ctx)
		if err == nil {
			_, err = mutex.UnlockContext(ctx)
		}
		return err
	}
}

// measure runs cycles on one lock per task until duration has passed, and returns the cycles per second.
func measure(run cycle, tasks int, duration time.Duration) float64 {
	var cycles atomic.Int64
	var group sync.WaitGroup
	start := time.Now()
	for task := range tasks {
		group.Go(func() {
			for name := fmt.Sprint("bench:", task); time.Since(start) < duration; cycles.Add(1) {
				check(run(context.Background(), name))
			}
		})
	}
	group.Wait()
	return float64(cycles.Load()) / time.Since(start).Seconds()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	opened := map[string]cycle{}
	fmt.Println("ready")
	for {
		var implementation, url string
		var tasks, millis int
		if _, err := fmt.Scanln(&implementation, &url, &tasks, &millis); err != nil {
			return
		}
		if opened[implementation+url] == nil {
			opened[implementation+url] = implementations[implementation](url)
		}
		fmt.Println(measure(opened[implementation+url], tasks, time.Duration(millis)*time.Millisecond))
	}
}
