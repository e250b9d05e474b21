package leasehold_test

import (
	"context"
	"testing"
	"time"

	"leasehold"
)

func stallDispatcher() (resume func()) {
	store, client := newTestStore()
	lease := must(client.Lock("stall").Acquire(context.Background()))
	must(store.Lose("stall"))
	return leasehold.StallDispatcher(lease)
}

func contextOf(t *testing.T, lease *leasehold.Lease) context.Context {
	ctx, cancel := lease.Context(t.Context())
	t.Cleanup(cancel)
	return ctx
}

// observedContext calls onCancel within the cancellation of a context that is derived from it.
type observedContext struct {
	context.Context
	onCancel func()
}

// Value hides the embedded context from the package context, which then uses AfterFunc.
func (observedContext) Value(any) any { return nil }

func (c observedContext) AfterFunc(func()) (stop func() bool) {
	return func() bool {
		c.onCancel()
		return true
	}
}

func TestContextEndsAtTheDeadlineWithoutTheDispatcher(t *testing.T) {
	const limit = 500 * time.Millisecond
	type work = func(context.Context) error
	ctx := t.Context()
	client := connect(t, memoryURL())
	scopes := map[string]func(work){
		"not renewed": func(fn work) {
			lock := client.Lock("a", leasehold.TTL(limit), leasehold.Renew(false))
			_ = lock.With(ctx, func(ctx context.Context, _ *leasehold.Lease) error { return fn(ctx) })
		},
		"renewed": func(fn work) {
			lock := client.Lock("b", leasehold.TTL(limit), leasehold.MaxHold(3*limit))
			_ = lock.With(ctx, func(ctx context.Context, _ *leasehold.Lease) error { return fn(ctx) })
		},
		"multi-lock": func(fn work) {
			locks := []*leasehold.Lock{client.Lock("c"), client.Lock("d", leasehold.MaxHold(limit))}
			_ = client.WithLocks(ctx, locks, func(ctx context.Context, _ *leasehold.MultiLease) error { return fn(ctx) })
		},
		"job": func(fn work) {
			job := must(client.Scheduled("e", leasehold.Schedule{Every: time.Second, MaxRunTime: limit}))
			_ = job.Run(ctx, func(ctx context.Context, _ leasehold.Tick) error {
				job.Stop()
				return fn(ctx)
			})
		},
		"cache": func(fn work) {
			cache := must(leasehold.NewCache[int](client, "f", leasehold.CacheConfig{TTL: time.Hour, LoadTimeout: limit}))
			_, _ = cache.GetOrCompute(ctx, "k", func(ctx context.Context) (int, error) { return 0, fn(ctx) })
		},
		"saga": func(fn work) {
			step := leasehold.SagaStep[int]{Name: "step", Timeout: limit}
			step.Action = func(ctx context.Context, _ *leasehold.SagaAttempt[int]) (any, error) { return nil, fn(ctx) }
			_, _ = newSaga(client, step).Run(ctx, "1", 0)
		},
	}
	for name, scope := range scopes {
		t.Run(name, func(t *testing.T) {
			scope(func(ctx context.Context) error {
				resume := stallDispatcher()
				defer resume()
				derived, cancel := context.WithTimeout(ctx, hangTimeout)
				defer cancel()
				<-derived.Done()
				expectError(t, context.Cause(derived), leasehold.ErrLockLost)
				return nil
			})
		})
	}
}

func TestContextEndsBeforeTheRelease(t *testing.T) {
	client := connect(t, memoryURL())
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	// Each function calls observe with a lease, and then ends that lease.
	ends := map[string]func(observe func(*leasehold.Lease)){
		"release": func(observe func(*leasehold.Lease)) {
			lease := must(client.Lock("a").Acquire(t.Context()))
			observe(lease)
			must(lease.Release())
		},
		"cancelled detach": func(observe func(*leasehold.Lease)) {
			lease := must(client.Lock("b").Acquire(t.Context()))
			observe(lease)
			_, _ = lease.Detach(ended)
		},
		"multi-lock": func(observe func(*leasehold.Lease)) {
			all := must(client.AcquireAll(t.Context(), client.Lock("c"), client.Lock("d")))
			observe(all.Leases()[1])
			must(all.Release())
		},
		"barrier": func(observe func(*leasehold.Lease)) {
			member := must(client.DoubleBarrier("e", 1).Enter(t.Context()))
			observe(member.Lease)
			_ = member.Leave(t.Context())
		},
		"job": func(observe func(*leasehold.Lease)) {
			must(client.RunOnce(t.Context(), "f", time.Hour, func(_ context.Context, tick leasehold.Tick) error {
				observe(tick.Lease)
				return nil
			}))
		},
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			var lease *leasehold.Lease
			var ctx context.Context
			wasHeld := false
			end(func(observed *leasehold.Lease) {
				lease = observed
				ctx, _ = lease.Context(observedContext{t.Context(), func() { wasHeld = lease.Held() }})
			})
			expect(t, context.Cause(ctx), context.Canceled)
			expect(t, wasHeld, true)
			expect(t, lease.Err(), nil)
			expect(t, contextOf(t, lease).Err(), context.Canceled)
		})
	}
}

func TestContextOfAMultiLockEndsWithAnyOfItsLeases(t *testing.T) {
	client := connect(t, memoryURL())
	locks := []*leasehold.Lock{client.Lock("a"), client.Lock("b")}
	err := client.WithLocks(t.Context(), locks, func(ctx context.Context, all *leasehold.MultiLease) error {
		sibling := contextOf(t, all.Leases()[1])
		must(all.Leases()[0].Release())
		expect(t, ctx.Err(), context.Canceled)
		return sibling.Err()
	})
	expect(t, err, nil)
}

func TestContextEndsAfterItsOwnDetach(t *testing.T) {
	client := connect(t, redisURL(t))
	var ticket string
	err := client.WithLock(t.Context(), "a", func(ctx context.Context, lease *leasehold.Lease) error {
		ticket = must(lease.Detach(ctx))
		expect(t, context.Cause(ctx), context.Canceled)
		return nil
	})
	expect(t, err, nil)
	expect(t, client.WithResumed(t.Context(), ticket, nothing), nil)
}

func TestContextOutlivesARejectedDetach(t *testing.T) {
	err := connect(t, memoryURL()).WithLock(t.Context(), "a", func(ctx context.Context, lease *leasehold.Lease) error {
		_, err := lease.Detach(ctx)
		expectError(t, err, leasehold.ErrUnsupported)
		return ctx.Err()
	}, leasehold.MinHold(20*time.Second))
	expect(t, err, nil)
}

func TestContextOfAMemberCanLeaveItsBarrier(t *testing.T) {
	barrier := connect(t, memoryURL()).DoubleBarrier("a", 1)
	err := barrier.With(t.Context(), func(ctx context.Context, member *leasehold.BarrierMember) error {
		expect(t, member.Leave(ctx), nil)
		expect(t, ctx.Err(), context.Canceled)
		return nil
	})
	expect(t, err, nil)
}

func TestContextEndsAtTheDeadlineDuringADetach(t *testing.T) {
	store, client := newTestStore()
	lease := must(client.Lock("a", leasehold.TTL(200*time.Millisecond)).Acquire(t.Context()))
	ctx, cancel := context.WithTimeout(contextOf(t, lease), hangTimeout)
	defer cancel()
	store.SetOutage(true)
	_, err := lease.Detach(ctx)
	expectError(t, err, context.Canceled)
}

func TestContextOfAMultiLockDetachesEachPart(t *testing.T) {
	client := connect(t, redisURL(t))
	locks := []*leasehold.Lock{client.Lock("a"), client.Lock("b")}
	err := client.WithLocks(t.Context(), locks, func(ctx context.Context, leases *leasehold.MultiLease) error {
		for _, lease := range leases.Leases() {
			ticket, err := lease.Detach(ctx)
			expect(t, err, nil)
			expect(t, ctx.Err(), context.Canceled)
			expect(t, client.WithResumed(t.Context(), ticket, nothing), nil)
		}
		return nil
	})
	expect(t, err, nil)
}
