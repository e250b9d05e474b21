package leasehold_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime/pprof"
	"sync"
	"testing"
	"time"

	"leasehold"
)

func TestCancelledCallReportsTheCause(t *testing.T) {
	client := connect(t, memoryURL())
	defer must(client.Lock("a").Acquire(t.Context())).Release()
	ctx, cancel := context.WithCancelCause(t.Context())
	waiter := start(ctx, func(ctx context.Context) (string, error) { return "", client.WithLock(ctx, "a", nothing) })
	cause := errors.New("the user has left")
	cancel(cause)
	_, err := waiter.outcome()
	expectError(t, err, leasehold.ErrCancelled, context.Canceled, cause)
	awaitWaiters(t, client, "a", 0)

	_, err = client.Lock("free").TryAcquire(ctx)
	expectError(t, err, context.Canceled)
}

func TestDeadlineTellsBusyFromUnavailable(t *testing.T) {
	client := connect(t, memoryURL())
	defer must(client.Lock("a").Acquire(t.Context())).Release()
	acquire := func(client *leasehold.Client) error {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		return client.WithLock(ctx, "a", nothing)
	}
	expectError(t, acquire(client), leasehold.ErrLockTimeout, context.DeadlineExceeded)
	// The core gives up as soon as no further retry fits before the deadline.
	expectError(t, acquire(connect(t, "redis://127.0.0.1:1")), leasehold.ErrStoreUnavailable)
}

func TestCancelAtAnyMomentLeavesNothingBehind(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	client := connect(t, redisURL(t))
	// A lease that was left behind would be renewed for ever.
	for range 300 {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Duration(random.IntN(1500))*time.Microsecond, cancel)
		if err := client.WithLock(ctx, "a", nothing, leasehold.Wait(hangTimeout)); err != nil {
			expectError(t, err, context.Canceled)
		}
	}
	awaitUnused(t, client, "a")
}

func TestReleaseAfterCancelAndPanic(t *testing.T) {
	client := connect(t, redisURL(t))
	ctx, cancel := context.WithCancel(t.Context())
	defer func() {
		expect(t, recover(), any("boom"))
		must(client.Lock("a").TryAcquire(t.Context())).Release()
	}()
	_ = client.WithLock(ctx, "a", func(context.Context, *leasehold.Lease) error {
		cancel()
		panic("boom")
	})
}

func TestWaitersBlockNoThread(t *testing.T) {
	const waiters = 2000
	client := connect(t, memoryURL())
	lease := must(client.Lock("a").Acquire(t.Context()))
	before := pprof.Lookup("threadcreate").Count()
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	for range waiters {
		waiter := start(ctx, func(ctx context.Context) (string, error) { return "", client.WithLock(ctx, "a", nothing) })
		group.Go(func() { _, _ = waiter.outcome() })
	}
	if added := pprof.Lookup("threadcreate").Count() - before; added > waiters/20 {
		t.Errorf("%d waiters have added %d threads", waiters, added)
	}
	cancel()
	group.Wait()
	must(lease.Release())
	awaitUnused(t, client, "a")
}

func TestCancelEndsAnIterator(t *testing.T) {
	client := connect(t, memoryURL())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var last error
	for _, last = range client.Election("a").Observe(ctx) {
		cancel()
	}
	expectError(t, last, context.Canceled)
}

// An errgroup cancels its calls with the error of the first that fails.
func TestCancelWithTheErrorOfAnotherCall(t *testing.T) {
	client := connect(t, memoryURL())
	for _, cause := range []error{leasehold.ErrBusy, &leasehold.Error{Code: leasehold.ErrLockTimeout}} {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(cause)
		_, err := client.RunOnce(ctx, "a", time.Hour, nil)
		expectError(t, err, leasehold.ErrCancelled)
		expect(t, errors.Is(err, leasehold.ErrBusy) || errors.Is(err, leasehold.ErrLockTimeout), false)
	}
}

func TestCancelledLoaderCachesNoAbsence(t *testing.T) {
	cache := must(leasehold.NewCache[int](connect(t, memoryURL()), "a", leasehold.CacheConfig{TTL: time.Hour}))
	ctx, cancel := context.WithCancelCause(t.Context())
	_, _ = cache.GetOrCompute(ctx, "k", func(ctx context.Context) (int, error) {
		cancel(leasehold.ErrAbsent)
		return 0, context.Cause(ctx)
	})
	_, err := cache.Get(t.Context(), "k")
	expectError(t, err, leasehold.ErrNotFound)
}

func TestCancelledDetachFreesTheLock(t *testing.T) {
	client := connect(t, memoryURL())
	ctx, cancel := context.WithCancel(t.Context())
	lease := must(client.Lock("a").Acquire(ctx))
	cancel()
	_, err := lease.Detach(ctx)
	expectError(t, err, context.Canceled)
	awaitUnused(t, client, "a")
}

func TestRecipeDoesNotOutlastItsContextInAnOutage(t *testing.T) {
	store, client := newTestStore()
	cache := must(leasehold.NewCache[int](client, "a", leasehold.CacheConfig{TTL: time.Minute}))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	// The store's clock stands still, so nothing else would end the call.
	_, err := cache.WriteThrough(ctx, "key", func(context.Context) (int, error) {
		store.SetOutage(true)
		cancel()
		return 1, nil
	})
	expectError(t, err, context.Canceled)
}
