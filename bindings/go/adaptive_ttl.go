package leasehold

import (
	"context"
	"time"

	"leasehold/internal/native"
)

// AdaptiveTTL estimates a ttl and a wait from recent hold and wait times in this process. Use one per lock,
// or per group of similar locks.
type AdaptiveTTL struct{ handle *native.Handle }

// AdaptiveLock is a lock with an estimated ttl and wait.
type AdaptiveLock struct{ lock Lock }

// NewAdaptiveTTL returns an empty history.
func NewAdaptiveTTL() (*AdaptiveTTL, error) {
	handle, err := openRoot(msgOpenAdaptiveTTL{})
	if err != nil {
		return nil, err
	}
	return &AdaptiveTTL{handle}, nil
}

// Estimate returns the current estimate.
func (a *AdaptiveTTL) Estimate() TTLEstimate { return infallible(a.handle, msgEstimate{}) }

// Record adds the hold time and the wait time of a lock that is not wrapped.
func (a *AdaptiveTTL) Record(hold, wait time.Duration) error {
	return command(context.Background(), a.handle, msgRecordSample{Hold: seconds(hold), Wait: seconds(wait)})
}

// Wrap returns lock with the estimated ttl and wait instead of its own. Its wait and hold times are recorded.
func (a *AdaptiveTTL) Wrap(lock *Lock) *AdaptiveLock {
	wrapped := *lock
	wrapped.handle, wrapped.isAdaptive = lock.handle.Join(a.handle), true
	return &AdaptiveLock{wrapped}
}

// Acquire is like [Lock.Acquire].
func (l *AdaptiveLock) Acquire(ctx context.Context) (*Lease, error) { return l.lock.Acquire(ctx) }

// With is like [Lock.With].
func (l *AdaptiveLock) With(ctx context.Context, fn func(context.Context, *Lease) error) error {
	return l.lock.With(ctx, fn)
}
