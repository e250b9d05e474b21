// `test-contender URL NAME COUNT DIRECTORY ID` acquires a lock COUNT times. Under each lease it runs
// the program $STEP, which records a critical section for the oracle.
//
// It prints `ready`, waits for a line on stdin, and prints `done` at the end.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strconv"

	"leasehold"
)

func main() {
	client, err := leasehold.Connect(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	count, _ := strconv.Atoi(os.Args[3])
	fmt.Println("ready")
	bufio.NewScanner(os.Stdin).Scan()
	for range count {
		if err := client.WithLock(context.Background(), os.Args[2], recordSection); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println("done")
}

func recordSection(ctx context.Context, lease *leasehold.Lease) error {
	token, err := lease.FencingToken()
	if err != nil {
		return err
	}
	step := exec.CommandContext(ctx, os.Getenv("STEP"), os.Args[4], os.Args[5])
	step.Env = append(os.Environ(), fmt.Sprint("LEASEHOLD_FENCING_TOKEN=", token))
	return step.Run()
}
