// Goroutines contend for one concurrency.Mutex of etcd. The protocol is in bench/src/contention.rs.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	client := must(clientv3.NewFromURL(os.Args[1]))
	duration := time.Duration(must(strconv.Atoi(os.Args[3]))) * time.Millisecond
	// A session can wait for a lock only once at a time.
	mutexes := make([]*concurrency.Mutex, must(strconv.Atoi(os.Args[2])))
	for index := range mutexes {
		mutexes[index] = concurrency.NewMutex(must(concurrency.NewSession(client)), "go")
	}
	start, results := time.Now(), make(chan []any)
	for _, mutex := range mutexes {
		go func(mutex *concurrency.Mutex) {
			var waits []any
			for began := time.Now(); began.Sub(start) < duration; began = time.Now() {
				must(0, mutex.Lock(context.Background()))
				waits = append(waits, time.Since(began).Seconds())
				must(0, mutex.Unlock(context.Background()))
			}
			results <- waits
		}(mutex)
	}
	var waits []any
	for range mutexes {
		waits = append(waits, <-results...)
	}
	fmt.Println(time.Since(start).Seconds())
	fmt.Println(waits...)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
