package leasehold

import (
	"context"
	"time"

	"leasehold/internal/native"
)

// CountDownLatch is a countdown that opens once. Reuse it for repeated calls, because the store keeps a
// record for each one that has counted down, of at most about 2,000.
type CountDownLatch struct{ handle *native.Handle }

// CountDownLatch returns a latch that opens when it has been counted down by count. All clients must use the same
// count, and each run needs a name of its own.
//
// The store keeps the latch for retention after it has opened: at least a minute, or an hour if it is 0.
func (c *Client) CountDownLatch(name string, count int64, retention time.Duration) (*CountDownLatch, error) {
	handle, err := open(c.handle, msgOpenLatch{Name: name, Count: count, Retention: optionalSeconds(retention)})
	if err != nil {
		return nil, err
	}
	return &CountDownLatch{handle}, nil
}

// CountDown decreases the count by at least 1, but not below zero, and returns the remaining count. Once it
// has started, it takes effect even if ctx ends.
func (l *CountDownLatch) CountDown(ctx context.Context, by int64) (remaining int64, err error) {
	return call(ctx, l.handle, msgCountDown{Count: by})
}

// Count returns the remaining count, which is zero once the latch is open.
func (l *CountDownLatch) Count(ctx context.Context) (int64, error) {
	return call(ctx, l.handle, msgLatchCount{})
}

// Wait waits until the latch is open. At the deadline of ctx, it fails with [ErrLockTimeout].
func (l *CountDownLatch) Wait(ctx context.Context) error {
	ctx, wait := boundWait(ctx, nil)
	return command(ctx, l.handle, msgAwaitLatch{Wait: wait})
}
