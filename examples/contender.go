// The demo's Go contender: `demo-contender LOCK URL DIRECTORY ID`, with `oracle-step` on PATH.
//
// It reads one command per line from stdin, and reports one event per line on stdout. `oracle-step`
// reads a counter and writes the next value a little later, so it is correct only under the lock.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"time"

	"leasehold"
)

var commands = bufio.NewScanner(os.Stdin)

func main() {
	client, err := leasehold.Connect(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	lock := client.Lock(os.Args[1], leasehold.TTL(2*time.Second))
	for receives("take") {
		fmt.Println("waits")
		if err := lock.With(context.Background(), write); err != nil && !errors.Is(err, leasehold.ErrLockLost) {
			log.Fatal(err)
		}
	}
}

func receives(command string) bool { return commands.Scan() && commands.Text() == command }

func write(_ context.Context, lease *leasehold.Lease) error {
	token, err := lease.FencingToken()
	if err != nil {
		return err
	}
	fmt.Println("held", token)
	if !receives("write") {
		return nil
	}
	// The process may have been paused while it waited for the command, so check the lease first.
	if loss, isLost := errors.AsType[*leasehold.Error](lease.Err()); isLost {
		fmt.Println("refused", token, string(loss.Reason))
		return nil
	}
	step := exec.Command("oracle-step", os.Args[3], os.Args[4], "--hold-ms", "20")
	step.Env = append(os.Environ(), fmt.Sprint("LEASEHOLD_FENCING_TOKEN=", token))
	if err := step.Run(); err != nil {
		return err
	}
	fmt.Println("wrote", token)
	return nil
}
