package leasehold_test

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"leasehold"
)

func newTestStore() (*leasehold.TestStore, *leasehold.Client) {
	store := must(leasehold.NewTestStore())
	return store, must(store.Client())
}

func TestLossCancelsTheContextWithItsCause(t *testing.T) {
	store, client := newTestStore()
	err := client.WithLock(t.Context(), "cancelled by loss", func(ctx context.Context, _ *leasehold.Lease) error {
		child, cancel := context.WithTimeout(ctx, hangTimeout)
		defer cancel()
		must(store.Lose("cancelled by loss"))
		expectError(t, child.Err(), context.Canceled)
		expectError(t, context.Cause(child), leasehold.ErrLockLost)
		return child.Err()
	})
	expectError(t, err, leasehold.ErrLockLost, context.Canceled)
	eventually(t, "the warning", func() bool { return logged.has("WARN", "cancelled by loss") })
}

func TestLossIsReportedEvenIfTheFunctionSucceeds(t *testing.T) {
	store, client := newTestStore()
	err := client.WithLock(t.Context(), "a", func(ctx context.Context, _ *leasehold.Lease) error {
		store.SetOutage(true)
		expect(t, store.Advance(time.Minute), nil)
		// No notification has to arrive first.
		expectError(t, ctx.Err(), context.Canceled)
		return nil
	})
	var loss *leasehold.Error
	expect(t, errors.As(err, &loss), true)
	expect(t, loss.Reason, leasehold.LostReasonStoreUnreachable)
}

func TestLossOfOneLeaseCancelsAMultiLock(t *testing.T) {
	store, client := newTestStore()
	locks := []*leasehold.Lock{client.Lock("a"), client.Lock("b")}
	err := client.WithLocks(t.Context(), locks, func(ctx context.Context, _ *leasehold.MultiLease) error {
		must(store.Lose("b"))
		<-ctx.Done()
		return nil
	})
	expectError(t, err, leasehold.ErrLockLost)
	awaitUnused(t, client, "a")
}

func TestLossReachesAContextWhoseLeaseWasCollected(t *testing.T) {
	store, client := newTestStore()
	ctx, cancel := must(client.Lock("collected").Acquire(t.Context())).Context(t.Context())
	defer cancel()
	eventually(t, "the warning", func() bool {
		runtime.GC()
		return logged.has("never released", "name=collected")
	})
	expect(t, store.Advance(time.Hour), nil)
	_, err := client.Lock("collected").TryAcquire(t.Context())
	expectError(t, err, leasehold.ErrBusy)
	must(store.Lose("collected"))
	<-ctx.Done()
}

func TestCollectedClientKeepsItsLeases(t *testing.T) {
	url := memoryURL()
	lease := must(must(leasehold.Connect(url)).Lock("a").Acquire(t.Context()))
	runtime.GC()
	runtime.GC()
	expect(t, lease.Extend(t.Context(), time.Hour), nil)
	expect(t, must(lease.Release()), leasehold.ReleaseStatusReleased)
}

func TestEndedLeasesLeaveNoGoroutines(t *testing.T) {
	client := connect(t, memoryURL())
	before := runtime.NumGoroutine()
	for range 200 {
		expect(t, client.WithLock(t.Context(), "a", nothing), nil)
	}
	if added := runtime.NumGoroutine() - before; added > 20 {
		t.Errorf("200 leases have left %d goroutines", added)
	}
}
