// The Go worker. The protocol is in src/worker.rs.
package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"leasehold"
)

const (
	ttl      = 30 * time.Second
	holdTime = 2 * time.Millisecond
)

// cycle acquires a lock, calls hold, and releases the lock.
type cycle func(ctx context.Context, name string, hold func()) error

var implementations = map[string]func(url string) cycle{
	"leasehold":   openLeasehold,
	"redsync":     func(url string) cycle { return openRedsync(url) },
	"redsync+1ms": func(url string) cycle { return openRedsync(url, redsync.WithRetryDelay(time.Millisecond)) },
}

func openLeasehold(url string) cycle {
	client, err := leasehold.Connect(url)
	check(err)
	return func(ctx context.Context, name string, hold func()) error {
		lease, err := client.Lock(name, leasehold.TTL(ttl)).Acquire(ctx)
		if err == nil {
			hold()
			_, err = lease.Release()
		}
		return err
	}
}

// openRedsync gives each task a connection, because the default pool would make 64 of them queue.
func openRedsync(url string, options ...redsync.Option) cycle {
	options = append(options, redsync.WithExpiry(ttl), redsync.WithTries(math.MaxInt))
	client := redis.NewClient(&redis.Options{Addr: strings.TrimPrefix(url, "redis://"), PoolSize: 64})
	locks := redsync.New(goredis.NewPool(client))
	return func(ctx context.Context, name string, hold func()) error {
		mutex := locks.NewMutex("redsync:"+name, options...)
		err := mutex.LockContext(ctx)
		if err == nil {
			hold()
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
				check(run(context.Background(), name, func() {}))
			}
		})
	}
	group.Wait()
	return float64(cycles.Load()) / time.Since(start).Seconds()
}

// contend takes one lock until duration has passed, and returns the seconds of each wait.
func contend(run cycle, duration time.Duration) (waits []any) {
	for start := time.Now(); time.Since(start) < duration; {
		began := time.Now()
		check(run(context.Background(), "hot", func() {
			waits = append(waits, time.Since(began).Seconds())
			time.Sleep(holdTime)
		}))
	}
	return waits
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
		var implementation, url, tasks string
		var millis int
		if _, err := fmt.Scanln(&implementation, &url, &tasks, &millis); err != nil {
			return
		}
		if opened[implementation+url] == nil {
			opened[implementation+url] = implementations[implementation](url)
		}
		run := opened[implementation+url]
		duration := time.Duration(millis) * time.Millisecond
		if tasks == "contend" {
			fmt.Println(contend(run, duration)...)
			continue
		}
		count, err := strconv.Atoi(tasks)
		check(err)
		fmt.Println(measure(run, count, duration))
	}
}
