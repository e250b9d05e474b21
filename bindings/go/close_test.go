package leasehold_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"leasehold"
)

func TestShutdownLetsRunningWorkFinish(t *testing.T) {
	client := connect(t, memoryURL())
	closed := make(chan error)
	err := client.WithLock(t.Context(), "outer", func(ctx context.Context, _ *leasehold.Lease) error {
		waiter := start(t.Context(), func(ctx context.Context) (string, error) { return "", client.WithLock(ctx, "outer", nothing) })
		go func() { closed <- client.Shutdown(t.Context()) }()
		_, err := waiter.outcome()
		expectError(t, err, leasehold.ErrShutDown)
		return client.WithLock(ctx, "inner", nothing)
	})
	expect(t, err, nil)
	expect(t, <-closed, nil)
}

func TestCloseReportsUnfinishedWork(t *testing.T) {
	client := connect(t, memoryURL())
	err := client.WithLock(t.Context(), "a", func(ctx context.Context, _ *leasehold.Lease) error {
		expectError(t, client.Close(), leasehold.ErrUnfinished)
		<-ctx.Done()
		return nil
	})
	expectError(t, err, leasehold.ErrLockLost)
}

func TestClosedClientDoesNotPanic(t *testing.T) {
	client := connect(t, memoryURL())
	job := must(client.Scheduled("a", leasehold.Schedule{Every: time.Hour}))
	lease := must(client.Lock("a", leasehold.OwnedBy(leasehold.NewOwner())).Acquire(t.Context()))
	closeSoon(client)
	job.Stop()
	job.Cancel()
	expect(t, strings.HasPrefix(client.URL(), "memory://"), true)
	expect(t, lease.Mode(), leasehold.LockModeExclusive)
	expectError(t, lease.Err(), leasehold.ErrLockLost)
	_, err := client.DeadlockStats()
	expectError(t, err, leasehold.ErrShutDown)

	manager := must(leasehold.ParseManager(`stores.main.url = "memory://"`))
	expect(t, manager.Close(), nil)
	expect(t, len(manager.Usage()), 0)
}
