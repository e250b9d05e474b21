package leasehold_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"leasehold"
)

func TestRefusalOfARateLimiterIsAnError(t *testing.T) {
	limiter := must(connect(t, memoryURL()).RateLimiter("a", leasehold.Rate{Limit: 1, Window: time.Hour}))
	must(limiter.TryAcquire(t.Context(), 1))
	decision, err := limiter.TryAcquire(t.Context(), 1)
	expectError(t, err, leasehold.ErrRateLimited)
	expect(t, decision.RetryAfter > 0, true)
	_, err = limiter.Peek(t.Context(), 1)
	expectError(t, err, leasehold.ErrRateLimited)
}

func TestRefusalOfASagaIsAnError(t *testing.T) {
	compensationError := leasehold.Permanent(errors.New("no refund"))
	saga := newSaga(connect(t, memoryURL()), leasehold.SagaStep[int]{
		Name: "charge",
		Action: func(context.Context, *leasehold.SagaAttempt[int]) (any, error) {
			return nil, leasehold.Permanent(errors.New("declined"))
		},
		Compensate: func(context.Context, *leasehold.SagaAttempt[int]) error { return compensationError },
	})
	status, err := saga.Run(t.Context(), "1", 0)
	expectError(t, err, leasehold.ErrSagaFailed)
	expect(t, status.State, leasehold.SagaStateFailed)
	compensationError = nil
	_, err = saga.Retry(t.Context(), "1")
	expectError(t, err, leasehold.ErrSagaCompensated)
	_, err = saga.Resume(t.Context(), "1")
	expectError(t, err, leasehold.ErrSagaCompensated)
}

func TestRefusalToReleaseIsAnError(t *testing.T) {
	client := connect(t, memoryURL())
	defer must(client.Lock("a").Acquire(t.Context())).Release()
	request := leasehold.RequestRelease{Reason: "a test", GracePeriod: 10 * time.Millisecond}
	result, err := client.RequestRelease(t.Context(), "a", request)
	expectError(t, err, leasehold.ErrStillHeld)
	expect(t, result.Status, leasehold.RequestReleaseStatusStillHeld)
}

func TestRefusalNamesItsLock(t *testing.T) {
	client := connect(t, memoryURL())
	inner := client.Lock("inner", leasehold.Wait(0))
	defer must(inner.Acquire(t.Context())).Release()
	expectTimeout := func(err error, name string) {
		t.Helper()
		expectError(t, err, leasehold.ErrLockTimeout)
		timeout, _ := errors.AsType[*leasehold.Error](err)
		expect(t, timeout.Lock, name)
	}
	err := client.WithLock(t.Context(), "outer", func(ctx context.Context, _ *leasehold.Lease) error {
		return inner.With(ctx, nothing)
	})
	expectTimeout(err, "inner")
	expectTimeout(client.WithLocks(t.Context(), []*leasehold.Lock{inner, client.Lock("b")}, nil), "inner, b")
	expectTimeout(client.Election("inner", leasehold.Wait(0)).With(t.Context(), nil, nil), "inner")
}

func TestRefusalOfAnInnerLockIsNotASkip(t *testing.T) {
	lock := connect(t, memoryURL()).Lock("a", leasehold.Wait(0))
	ran, err := lock.TryWith(t.Context(), func(ctx context.Context, _ *leasehold.Lease) error {
		ran, err := lock.TryWith(ctx, nothing)
		expect(t, ran, false)
		expect(t, err, nil)
		_, err = lock.TryAcquire(ctx)
		return err
	})
	expect(t, ran, true)
	expectError(t, err, leasehold.ErrBusy)
}
