package leasehold

import (
	"context"
	"errors"
	"fmt"
	"slices"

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
func (l *Lease) run(ctx context.Context, fn func(context.Context) error) (err error) {
	l.native.SetScoped()
	// A context that has outlived its function still has that function's leases.
	leases := slices.DeleteFunc(slices.Clone(enclosing(ctx)), func(l *native.Lease) bool { return !l.AnyHeld() })
	ctx, cancel := l.Context(context.WithValue(ctx, enclosingKey{}, append(leases, l.native)))
	defer cancel()
	defer func() {
		_, loss := l.Release()
		err = joinLoss(loss, err)
	}()
	if loss := l.Err(); loss != nil {
		return loss
	}
	return fn(ctx)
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
	return l.run(ctx, func(ctx context.Context) error {
		// This is what remains if fn does not return.
		var outcome request[struct{}] = msgReportError{Error: thrown{TypeName: "panic", Message: "the function panicked"}}
		return l.reportAfter(&outcome, func() error {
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
		})
	})
}

func (l *Lease) reportAfter(outcome *request[struct{}], work func() error) (err error) {
	defer func() {
		// The report can release the lock.
		l.endContexts()
		if failure := send(context.Background(), l, *outcome); err == nil {
			err = failure
		}
	}()
	return work()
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
