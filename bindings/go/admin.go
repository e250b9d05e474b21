package leasehold

import (
	"context"
	"errors"
	"iter"
	"time"

	"leasehold/internal/native"
)

// admin has the methods that a client and a manager have in common.
type admin struct{ handle *native.Handle }

// Inspect returns a snapshot of a lock's holders and waiters. It can be out of date at once, so use it only
// for diagnostics.
func (a admin) Inspect(ctx context.Context, name string) (LockInfo, error) {
	return call(ctx, a.handle, msgInspect{Name: name})
}

// ForceRelease describes the forced end of a lock's leases.
type ForceRelease struct {
	// Reason is the text for the audit log.
	Reason string
	// FencingToken, unless it is 0, ends only the lease with this token.
	FencingToken int64
	// Foreign also ends another library's lock. On Redis, such a key may be application data.
	Foreign bool
}

// ForceRelease ends a lock's leases without their holders' cooperation, and reports whether there was one. A
// holder learns of it at its next renewal, and until then only fencing stops its writes.
func (a admin) ForceRelease(ctx context.Context, name string, r ForceRelease) (bool, error) {
	return call(ctx, a.handle, msgForceRelease{
		Name: name, Reason: r.Reason, Foreign: r.Foreign, FencingToken: optional(r.FencingToken),
	})
}

// RequestRelease describes a request to a lock's holders.
type RequestRelease struct {
	// Reason is the text for the holders and the audit log.
	Reason string
	// GracePeriod is how long to wait for the release.
	GracePeriod time.Duration
	// FencingToken, unless it is 0, asks only the holder with this token.
	FencingToken int64
}

func (r RequestRelease) spec(name string) releaseRequestSpec {
	return releaseRequestSpec{
		Name: name, Reason: r.Reason, GracePeriod: seconds(r.GracePeriod), FencingToken: optional(r.FencingToken),
	}
}

// RequestRelease asks a lock's first 100 holders to release it, and waits for the grace period at most. A holder
// receives the request through [Lease.ReleaseRequests], and may ignore it. The error is then [ErrStillHeld], and the
// result names the holder.
func (a admin) RequestRelease(ctx context.Context, name string, r RequestRelease) (RequestReleaseResult, error) {
	result, err := call(ctx, a.handle, msgRequestRelease{Request: r.spec(name)})
	if err == nil && result.Status == RequestReleaseStatusStillHeld {
		return result, ErrStillHeld
	}
	return result, err
}

// Events returns the events of all locks from this call on, until the client is closed.
//
// A consumer never delays a lock. If it is more than 1,024 events behind, it misses the oldest.
func (a admin) Events(ctx context.Context) iter.Seq2[LockEvent, error] {
	subscription, err := subscribe(a.handle, msgLockEvents{})
	return events[LockEvent](ctx, subscription, err)
}

// MetricsText returns the metrics in the text format of Prometheus.
func (a admin) MetricsText() (string, error) { return local(a.handle, msgMetricsText{}) }

// Stats returns the statistics of all locks together, and of the most used ones.
func (a admin) Stats() (Stats, error) { return local(a.handle, msgGetStats{}) }

// ErrUnfinished is returned by Close and Shutdown if a lease was not released in time.
var ErrUnfinished = errors.New("leasehold: some work still held a lease when the client was closed")

// Close is like Shutdown, and waits for a second at most.
func (a admin) Close() error { return a.close(context.Background(), time.Second) }

// Shutdown closes the client once running work has finished, or at the deadline of ctx. Without a deadline
// it waits for 30 s. Cancelling ctx does not shorten the wait.
//
// Jobs start no more runs, waiters and new acquires fail, and leaders are told to stop. Work that holds a lease
// goes on, and may take further locks with its context. The leases of ctx itself are not waited for.
//
// A lease that remains is then lost and no longer renewed, and the error is [ErrUnfinished].
func (a admin) Shutdown(ctx context.Context) error {
	if deadline, ok := ctx.Deadline(); ok {
		return a.close(ctx, max(time.Until(deadline), 0))
	}
	return a.close(ctx, 30*time.Second)
}

func (a admin) close(ctx context.Context, timeout time.Duration) error {
	handle, free := underEnclosing(ctx, a.handle)
	defer free()
	isClean, err := call(context.Background(), handle, msgClose{Timeout: seconds(timeout)})
	if err == nil && !isClean {
		return ErrUnfinished
	}
	return err
}
