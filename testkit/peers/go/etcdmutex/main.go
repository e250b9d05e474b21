// etcdmutex ENDPOINT NAME: locks NAME with etcd's concurrency.Mutex, and prints its key. It unlocks
// when it receives SIGINT, as `etcdctl lock` does.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	interrupted, _ := signal.NotifyContext(context.Background(), os.Interrupt)
	client, err := clientv3.NewFromURL(os.Args[1])
	check(err)
	session, err := concurrency.NewSession(client)
	check(err)
	mutex := concurrency.NewMutex(session, os.Args[2])
	check(mutex.Lock(interrupted))
	fmt.Println(mutex.Key())
	<-interrupted.Done()
	check(mutex.Unlock(context.Background()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
