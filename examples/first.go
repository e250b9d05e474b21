// Acquires a lock in the store that LEASEHOLD_URL names, or else in a local SQLite file.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"leasehold"
)

func main() {
	client, err := leasehold.ConnectDefault() // or leasehold.Connect("redis://localhost?prefix=myapp:locks:")
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	err = client.WithLock(context.Background(), "invoice:42", func(ctx context.Context, lease *leasehold.Lease) error {
		token, err := lease.FencingToken()
		fmt.Println("holding", lease.Name(), "with fencing token", token)
		return err
	}, leasehold.TTL(30*time.Second), leasehold.Wait(5*time.Second))
	if err != nil {
		log.Fatal(err)
	}
}
