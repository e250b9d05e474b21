package leasehold

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"leasehold/internal/native"
)

// Lease is one grant of a lock, from its acquisition until its release or loss.
//
// A holder can be paused between checking the lease and writing, so send the fencing token with every write.
// A lease that becomes unreachable stays held and renewed, and a warning is logged.
type Lease struct {
	native   *native.Lease
	contexts *contextSet
	// The leases of a multi-lock, and the multi-lock of such a lease.
	parts  []*Lease
	parent *Lease

	releaseRequests func() (*native.Subscription, error)
}

func newLease(granted *native.Lease) *Lease {
	l := newPart(granted)
	runtime.AddCleanup(l, warnIfHeld, granted)
	return l
}

func newPart(granted *native.Lease) *Lease {
	return &Lease{
		native:   granted,
		contexts: &contextSet{lease: granted},
		// Each request is delivered once, so all loops share a subscription.
		releaseRequests: sync.OnceValues(func() (*native.Subscription, error) {
			return subscribe(granted.Handle(), msgReleaseRequests{})
		}),
	}
}

func warnIfHeld(lease *native.Lease) {
	if lease.AnyHeld() {
		logger().Warn("leasehold: a lease is unreachable but was never released; its lock stays held until "+
			"MaxHold or the end of the process", slog.String("name", lease.Name()))
	}
}

// split returns the leases of a multi-lock. Call it once.
func (l *Lease) split() []*Lease {
	for _, granted := range l.native.Parts() {
		part := newPart(granted)
		part.parent = l
		l.parts = append(l.parts, part)
	}
	return l.parts
}

// ask sends a request about a lease.
func ask[Response any](ctx context.Context, l *Lease, m request[Response]) (Response, error) {
	handle := l.native.Handle()
	defer handle.Free()
	return call(ctx, handle, m)
}

func send(ctx context.Context, l *Lease, m request[struct{}]) error {
	_, err := ask(ctx, l, m)
	return err
}

// Name returns the lock's name.
func (l *Lease) Name() string { return l.native.Name() }

// FencingToken returns a number that increases with every grant of the lock, up to 2^53 - 1. Do not use the
// token of permits for writes.
//
// It fails with [ErrUnsupported] for a read lease, a degraded lease, and ShedLock's table.
func (l *Lease) FencingToken() (int64, error) {
	token, err := l.native.FencingToken()
	return token, fromNative(err)
}

// Held reports whether the lease is valid. It reads the clock, so it is right after a pause.
func (l *Lease) Held() bool { return l.native.IsHeld() }

// Remaining returns how long the lease stays valid without a renewal. It is zero after the lease has ended.
func (l *Lease) Remaining() time.Duration { return l.native.Remaining() }

// Err returns an [*Error] with the code [ErrLockLost] and the [LostReason] if the lease was lost, or else nil.
func (l *Lease) Err() error { return lossOf(l.native) }

// Context returns a context that is cancelled when the lease ends. Call cancel when the work has ended.
//
// After a loss, its cause is [Lease.Err]. It is also cancelled before a release is sent and before [Lease.Detach]
// returns a ticket, and its cause is then [context.Canceled].
func (l *Lease) Context(parent context.Context) (ctx context.Context, cancel context.CancelFunc) {
	return l.contexts.add(parent)
}

// Check fails with [ErrLockLost] unless the lease is valid for at least minRemaining without a renewal.
func (l *Lease) Check(minRemaining time.Duration) error {
	return send(context.Background(), l, msgCheck{MinRemaining: seconds(minRemaining)})
}

// Extend renews the lease now for ttl, and uses that ttl for later renewals. It never shortens the lease.
// It fails with [ErrLockLost] if the lease has ended.
func (l *Lease) Extend(ctx context.Context, ttl time.Duration) error {
	return send(ctx, l, msgExtend{TTL: seconds(ttl)})
}

// Touch restarts the timer of [MaxHold]. It fails with [ErrLockLost] if the lease has ended.
func (l *Lease) Touch() error { return send(context.Background(), l, msgTouch{}) }

// CancelMinHold makes the release free the lock despite [MinHold], so that a failed job can be retried.
func (l *Lease) CancelMinHold() { _ = send(context.Background(), l, msgCancelMinHold{}) }

// Downgrade turns a write lease into a read lease, with no other writer in between. After an error of the
// store it is a read lease that may still exclude other readers.
func (l *Lease) Downgrade(ctx context.Context) error { return send(ctx, l, msgDowngrade{}) }

// Upgrade turns the only read lease into a write lease, with a new fencing token. It fails with [ErrDeadlock]
// if there are other readers, and the lease is then still a read lease. If ctx ends first, the upgrade can still
// take effect, as [Lease.Mode] then shows.
func (l *Lease) Upgrade(ctx context.Context) error { return send(ctx, l, msgUpgrade{}) }

// Detach ends this lease without releasing the lock, and returns a ticket with which any process can call
// [Client.Resume] once. The lock stays held for one ttl. The lease's contexts end before it returns, and
// ctx may be one of them. The context of a multi-lock does not cancel the detach of one of its leases.
//
// It fails with [ErrUnsupported] if the lease is re-entered or not fair, or its [MinHold] has not passed, and
// the lease is then still held. After an error of the store or the end of ctx, the lock is released or expires.
func (l *Lease) Detach(ctx context.Context) (ticket string, err error) {
	if l.parent != nil && l.parent.contexts.hasAncestorOf(ctx) {
		// Detaching another part ends that context, which must not release this one.
		ctx = context.WithoutCancel(ctx)
	}
	if ctx.Err() != nil {
		// The caller cannot tell this from a cancellation in flight, so the effect is the same.
		_, _ = l.Release()
		return "", cancelled(ctx)
	}
	if remaining := l.Remaining(); remaining > 0 {
		// The core neither renews a lease that is being detached, nor reports its expiry.
		expiry := time.AfterFunc(remaining, l.endContexts)
		defer expiry.Stop()
	}
	handle := l.native.Handle()
	defer handle.Free()
	operation, err := startRequest(handle, msgDetach{})
	if err != nil {
		return "", err
	}
	defer operation.Free()
	if !await(ctx, operation) {
		// Cancelling the operation releases the lock, so the contexts end first.
		l.endContexts()
		operation.Cancel()
		_, _ = l.Release()
		return "", cancelled(ctx)
	}
	ticket, err = takeResponse[string](ctx, operation)
	if !l.Held() {
		l.endContexts()
	}
	return ticket, err
}

var releaseStatuses = [...]ReleaseStatus{
	ReleaseStatusReleased, ReleaseStatusPending, ReleaseStatusLost, ReleaseStatusAlreadyReleased,
}

// Release cancels the lease's contexts, and then releases the lock. It takes no context, so that it works in a defer
// after a cancellation. If the store does not respond within a second, the release goes on in the background.
//
// It is safe to call repeatedly, and never affects another holder. The error is [ErrLockLost] if the lease had
// been lost, so that another holder may have overlapped.
func (l *Lease) Release() (ReleaseStatus, error) {
	l.endContexts()
	operation := l.native.Release()
	defer operation.Free()
	await(context.Background(), operation)
	index, err := operation.Status()
	if err != nil {
		return ReleaseStatusPending, fromNative(err)
	}
	status := releaseStatuses[index]
	if status != ReleaseStatusLost {
		return status, nil
	}
	if loss := l.Err(); loss != nil {
		return status, loss
	}
	// Only the store knew of it.
	return status, &Error{Code: ErrLockLost, Lock: l.Name(), Message: fmt.Sprintf("the lease of lock %q was lost", l.Name())}
}

// ReleaseRequests returns the requests to release this lease, including earlier ones that are still in
// effect. The holder decides whether to release. The sequence ends with the lease.
//
// Each request goes to one loop. Looping adds a read of the store to every renewal.
func (l *Lease) ReleaseRequests(ctx context.Context) iter.Seq2[ReleaseRequest, error] {
	return func(yield func(ReleaseRequest, error) bool) {
		subscription, err := l.releaseRequests()
		events[ReleaseRequest](ctx, subscription, err)(yield)
	}
}

// Mode returns the mode in which the lock is held.
func (l *Lease) Mode() LockMode { return l.details().Mode }

// Epoch returns, for a read lease, a number that is at least the previous writer's fencing token and below the
// next one's. It reports false for any other lease.
func (l *Lease) Epoch() (epoch int64, ok bool) {
	if epoch := l.details().Epoch; epoch != nil {
		return *epoch, true
	}
	return 0, false
}

// Owner returns the owner with which the lock was acquired, or "".
func (l *Lease) Owner() Owner { return Owner(l.details().Owner) }

// Degraded reports whether the lease was granted without the store, under [UnavailableLocal]. It then excludes
// only this client's leases, has no fencing token, and is lost when the store returns.
func (l *Lease) Degraded() bool { return l.details().Degraded }

func (l *Lease) details() leaseDetails {
	details, _ := ask(context.Background(), l, msgDescribeLease{})
	return details
}

// endContexts cancels the contexts of this lease, of its parts, and of the multi-lock that it is a part of.
func (l *Lease) endContexts() {
	l.contexts.end()
	for _, part := range l.parts {
		part.contexts.end()
	}
	if l.parent != nil {
		l.parent.contexts.end()
	}
}
