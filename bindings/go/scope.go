package leasehold

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"leasehold/internal/native"
)

// enclosingKey finds the leases under which a context's work runs. A closing client lets such work take
// further locks, and a recipe's function must not wait for its own lock. The core decides both.
type enclosingKey struct{}

func enclosing(ctx context.Context) []*native.Lease {
	leases, _ := ctx.Value(enclosingKey{}).([]*native.Lease)
	return leases
}

func underEnclosing(ctx context.Context, h *native.Handle) (under *native.Handle, free func()) {
	leases := enclosing(ctx)
	if len(leases) == 0 {
		return h, func() {}
	}
	under = h.Under(leases)
	return under, under.Free
}

// detached returns a context for work that outlives the caller of ctx, and its leases.
func detached(ctx context.Context) context.Context {
	return context.WithValue(context.WithoutCancel(ctx), enclosingKey{}, nil)
}

// run calls fn with a context that ends with the lease, and then releases the lease.
func (l *Lease) run(ctx context.Context, fn func(context.Context) error) error {
	return l.runThen(ctx, fn, l.releaseAfter)
}

// runThen is like run. It passes the error of fn to finish, which must release the lease.
func (l *Lease) runThen(ctx context.Context, fn func(context.Context) error, finish func(error) error) (err error) {
	l.native.SetScoped()
	// A context that has outlived its function still has that function's leases.
	leases := slices.DeleteFunc(slices.Clone(enclosing(ctx)), func(l *native.Lease) bool { return !l.AnyHeld() })
	ctx, cancel := l.Context(context.WithValue(ctx, enclosingKey{}, append(leases, l.native)))
	defer cancel()
	defer func() { err = finish(err) }()
	if loss := l.Err(); loss != nil {
		return loss
	}
	return fn(ctx)
}

func (l *Lease) releaseAfter(err error) error {
	_, loss := l.Release()
	return joinLoss(loss, err)
}

func joinLoss(loss, err error) error {
	switch {
	case loss == nil || errors.Is(err, ErrLockLost):
		return err
	case err == nil:
		return loss
	}
	return fmt.Errorf("%w: %w", loss, err)
}

// runAndReport is like run, and tells the core how fn has ended. The result of fn is a function that encodes
// its value, because a failure to encode is not a failure of the work.
func (l *Lease) runAndReport(ctx context.Context, fn func(context.Context) (encoder, error)) error {
	var outcome request[struct{}]
	work := func(ctx context.Context) error {
		// This is what remains if fn does not return.
		outcome = msgReportError{Error: thrown{TypeName: "panic", Message: "the function panicked"}}
		encode, err := fn(ctx)
		if err != nil {
			outcome = describeError(ctx, err)
			return err
		}
		value, err := encode()
		if err != nil {
			outcome = msgReportUnencodable{Error: describe(err)}
			return err
		}
		outcome = msgReportValue{Value: value}
		return nil
	}
	return l.runThen(ctx, work, func(err error) error { return l.reportAndRelease(ctx, outcome, err) })
}

// reportGrace is how long after the end of its context a call waits for the store to record an outcome.
const reportGrace = time.Second

// reportAndRelease goes on in the background if it outlasts ctx. outcome is nil if the work has not begun.
func (l *Lease) reportAndRelease(ctx context.Context, outcome request[struct{}], err error) error {
	if outcome == nil {
		return l.releaseAfter(err)
	}
	// The report can release the lock.
	l.endContexts()
	done := make(chan error, 1)
	go func() {
		failure := send(context.Background(), l, outcome)
		done <- l.releaseAfter(cmp.Or(err, failure))
	}()
	select {
	case result := <-done:
		return result
	case <-ctx.Done():
	}
	select {
	case result := <-done:
		return result
	case <-time.After(reportGrace):
		return joinLoss(l.Err(), cmp.Or(err, cancelled(ctx)))
	}
}

// encoder returns the bytes of a function's value, or nil if it has none.
type encoder func() ([]byte, error)

func noValue() ([]byte, error) { return nil, nil }

func describeError(ctx context.Context, err error) request[struct{}] {
	var unreadable undecodableError
	isPermanent := errors.As(err, new(permanentError))
	switch {
	case ctx.Err() != nil && (!isPermanent || errors.Is(err, ctx.Err())):
		return msgReportCancelled{}
	case errors.As(err, &unreadable):
		return msgReportUndecodable{Error: describe(unreadable.error)}
	}
	return msgReportError{Error: describe(err), Permanent: isPermanent}
}

func describe(err error) thrown {
	if permanent, ok := err.(permanentError); ok {
		err = permanent.error
	}
	// Conversion to runes replaces invalid UTF-8.
	return thrown{TypeName: fmt.Sprintf("%T", err), Message: string([]rune(err.Error()))}
}
