package leasehold

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// MultiLease has the leases of several locks. Each has its own fencing token.
type MultiLease struct{ all *Lease }

// AcquireAll acquires up to 1,000 locks of this client, all or none.
//
// Busy locks are awaited in name order, so overlapping calls cannot deadlock. The total wait is the shortest of
// the locks' own, or until the context's deadline.
func (c *Client) AcquireAll(ctx context.Context, locks ...*Lock) (*MultiLease, error) {
	var shortest *time.Duration
	for _, lock := range locks {
		if lock.wait != nil && (shortest == nil || *lock.wait < *shortest) {
			shortest = lock.wait
		}
	}
	ctx, wait := boundWait(ctx, shortest)
	return c.acquireAll(ctx, locks, msgAcquireAll{Wait: wait})
}

// TryAcquireAll acquires all locks without waiting, or returns [ErrBusy] and holds none.
func (c *Client) TryAcquireAll(ctx context.Context, locks ...*Lock) (*MultiLease, error) {
	return c.acquireAll(ctx, locks, msgAcquireAll{TryOnly: optional(true)})
}

// WithLocks acquires all locks, calls fn, and releases them, like [Lock.With]. The loss of any lease cancels
// the context of fn.
func (c *Client) WithLocks(ctx context.Context, locks []*Lock, fn func(context.Context, *MultiLease) error) error {
	leases, err := c.AcquireAll(ctx, locks...)
	if err != nil {
		return err
	}
	return leases.all.run(ctx, func(ctx context.Context) error { return fn(ctx, leases) })
}

// TryResult is the result for one lock of [Client.TryAcquireEach]: a lease, or an error such as [ErrBusy].
type TryResult struct {
	Lease *Lease
	Err   error
}

// TryAcquireEach tries each lock independently, in one request, and returns a result for each.
func (c *Client) TryAcquireEach(ctx context.Context, locks ...*Lock) ([]TryResult, error) {
	specs, err := c.specsOf(locks)
	if err != nil {
		return nil, err
	}
	all, err := acquire(ctx, c.handle, msgTryAcquireEach{Locks: specs})
	if err != nil {
		return nil, err
	}
	leases := all.split()
	each, err := ask(context.Background(), all, msgEachResults{})
	results := make([]TryResult, len(each))
	for i, result := range each {
		switch {
		case result.Error != nil:
			results[i].Err = forLock(locks[i].name, result.Error)
		case result.Part == nil:
			results[i].Err = ErrBusy
		default:
			results[i].Lease = leases[*result.Part]
		}
	}
	return results, err
}

func (c *Client) acquireAll(ctx context.Context, locks []*Lock, m msgAcquireAll) (_ *MultiLease, err error) {
	if m.Locks, err = c.specsOf(locks); err != nil {
		return nil, err
	}
	all, err := acquire(ctx, c.handle, m)
	if err != nil {
		return nil, forLock(joinNames(locks), err)
	}
	all.split()
	return &MultiLease{all}, nil
}

func joinNames(locks []*Lock) string {
	names := make([]string, len(locks))
	for i, lock := range locks {
		names[i] = lock.name
	}
	return strings.Join(names, ", ")
}

func (c *Client) specsOf(locks []*Lock) ([]lockSpec, error) {
	specs := make([]lockSpec, len(locks))
	for i, lock := range locks {
		if lock.handle != c.handle {
			message := fmt.Sprintf("lock %q belongs to another client, a batcher or a manager", lock.name)
			return nil, &Error{Code: ErrInvalidInput, Message: message}
		}
		specs[i] = lock.lockSpec()
	}
	return specs, nil
}

// Leases returns the leases, in the order of the locks.
func (m *MultiLease) Leases() []*Lease { return slices.Clone(m.all.parts) }

// Held reports whether all leases are valid.
func (m *MultiLease) Held() bool { return m.all.Held() }

// Remaining returns how long all leases stay valid without a renewal.
func (m *MultiLease) Remaining() time.Duration { return m.all.Remaining() }

// Err returns the loss of a lease, or nil if none was lost.
func (m *MultiLease) Err() error { return m.all.Err() }

// Context returns a context that the loss or release of any lease cancels. See [Lease.Context].
func (m *MultiLease) Context(parent context.Context) (context.Context, context.CancelFunc) {
	return m.all.Context(parent)
}

// Check calls [Lease.Check] on each lease.
func (m *MultiLease) Check(minRemaining time.Duration) error { return m.all.Check(minRemaining) }

// Extend calls [Lease.Extend] on each lease.
func (m *MultiLease) Extend(ctx context.Context, ttl time.Duration) error {
	return m.all.Extend(ctx, ttl)
}

// Touch calls [Lease.Touch] on each lease.
func (m *MultiLease) Touch() error { return m.all.Touch() }

// CancelMinHold calls [Lease.CancelMinHold] on each lease.
func (m *MultiLease) CancelMinHold() { m.all.CancelMinHold() }

// Release releases all leases in one request. See [Lease.Release].
func (m *MultiLease) Release() (ReleaseStatus, error) { return m.all.Release() }
