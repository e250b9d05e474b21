package leasehold_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"leasehold"
)

// The scenarios cover the other features.

func TestListEventsAndStats(t *testing.T) {
	ctx, client := t.Context(), connect(t, memoryURL())
	events := client.Events(ctx)
	lease := must(client.Lock("a:1", leasehold.TTL(time.Hour)).Acquire(ctx))
	holder := must(client.List(ctx, "a:", "", 10))[0].Holders[0]
	expect(t, holder.Client.Language, "go")
	expect(t, holder.RemainingTTL.Round(time.Hour), time.Hour)
	expect(t, time.Since(holder.Client.Since).Round(time.Hour), 0)
	must(lease.Release())
	expect(t, must(first(events)).Kind, leasehold.LockEventKindAcquired)
	expect(t, must(client.Stats()).Total.Acquires, 1)
	expect(t, strings.Contains(must(client.MetricsText()), `group="a:"`), true)
}

func TestManagerAppliesItsConfiguration(t *testing.T) {
	manager := must(leasehold.ParseManager(fmt.Sprintf(`
		stores.main.url = %q
		[name.export]
		kind = "semaphore"
		capacity = 3
		ttl = "1h"`, memoryURL())))
	defer manager.Close()
	semaphore := must(manager.Semaphore("export"))
	expect(t, semaphore.Capacity(), 3)
	lease := must(semaphore.Permits(2).Acquire(t.Context()))
	defer lease.Release()
	expect(t, lease.Remaining().Round(time.Hour), time.Hour)
	expect(t, manager.Usage()[0].Held, 1)
	expect(t, must(manager.Health(t.Context()))[0].Error, nil)
	_, err := manager.Lock("export")
	expectError(t, err, leasehold.ErrInvalidInput)
}

func TestAdaptiveLockRecordsItsHolds(t *testing.T) {
	adaptive := must(leasehold.NewAdaptiveTTL())
	expect(t, adaptive.Wrap(connect(t, memoryURL()).Lock("a")).With(t.Context(), nothing), nil)
	eventually(t, "the sample", func() bool { return adaptive.Estimate().Samples == 1 })
}

func TestCredentialsErrorHidesItsText(t *testing.T) {
	config := leasehold.Config{Credentials: func(context.Context) (leasehold.Credentials, error) {
		return leasehold.Credentials{}, errors.New("hunter2")
	}}
	client := must(config.Connect(redisURL(t)))
	defer client.Close()
	err := client.Ping(t.Context())
	expectError(t, err, leasehold.ErrStoreUnavailable)
	if text := err.Error(); !strings.Contains(text, "errorString") || strings.Contains(text, "hunter2") {
		t.Errorf("%q should name only the type of the provider's error", text)
	}
}

func TestStaleValueIsRefreshedAfterItsCallerHasLeft(t *testing.T) {
	client := connect(t, memoryURL())
	cache := must(leasehold.NewCache[int64](client, "a", leasehold.CacheConfig{TTL: 20 * time.Millisecond, StaleWhileRevalidate: time.Hour}))
	var loads atomic.Int64
	eventually(t, "the refreshed value", func() bool {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		return must(cache.GetOrCompute(ctx, "k", func(ctx context.Context) (int64, error) {
			time.Sleep(10 * time.Millisecond)
			return loads.Add(1), ctx.Err()
		})) > 1
	})
}

func TestPanicOfAJobIsRecorded(t *testing.T) {
	client := connect(t, memoryURL())
	defer func() {
		expect(t, recover(), any("boom"))
		expect(t, must(client.LastRun(t.Context(), "a")).Status, leasehold.JobStatusFailed)
		awaitUnused(t, client, "a")
	}()
	_, _ = client.RunOnce(t.Context(), "a", time.Hour, func(context.Context, leasehold.Tick) error { panic("boom") })
}

func TestPanicOfARefreshIsLogged(t *testing.T) {
	config := leasehold.CacheConfig{TTL: 20 * time.Millisecond, StaleWhileRevalidate: time.Hour}
	cache := must(leasehold.NewCache[int](connect(t, memoryURL()), "a", config))
	expect(t, cache.Set(t.Context(), "k", 1), nil)
	eventually(t, "the error", func() bool {
		must(cache.GetOrCompute(t.Context(), "k", func(context.Context) (int, error) { panic("in a refresh") }))
		return logged.has("ERROR", "in a refresh")
	})
}

func TestCredentialsAreNotPrinted(t *testing.T) {
	credentials := leasehold.Credentials{Password: "hunter2"}
	text := fmt.Sprintf("%#v %s", credentials, must(json.Marshal(credentials)))
	expect(t, strings.Contains(text, "hunter2"), false)
}

func TestPermanentErrorAfterATimeoutIsNotRetried(t *testing.T) {
	attempts := 0
	step := leasehold.SagaStep[int]{Name: "charge", Timeout: 500 * time.Millisecond}
	step.Action = func(ctx context.Context, _ *leasehold.SagaAttempt[int]) (any, error) {
		attempts++
		<-ctx.Done()
		return nil, leasehold.Permanent(errors.New("declined"))
	}
	_, err := newSaga(connect(t, memoryURL()), step).Run(t.Context(), "1", 0)
	expectError(t, err, leasehold.ErrSagaCompensated)
	expect(t, attempts, 1)
}

func TestWaitAlsoLimitsLeavingABarrier(t *testing.T) {
	client := connect(t, memoryURL())
	entered := make(chan *leasehold.BarrierMember)
	go func() { entered <- must(client.DoubleBarrier("a", 2).Enter(t.Context())) }()
	member := must(client.DoubleBarrier("a", 2, leasehold.Wait(3*time.Second)).Enter(t.Context()))
	defer (<-entered).Release()
	expectError(t, member.Leave(t.Context()), leasehold.ErrLockTimeout)
}
