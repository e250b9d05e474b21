package leasehold

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"leasehold/internal/native"
)

// The kinds of messages. protocol.go has the messages.
type (
	message interface{ name() string }
	spec    interface {
		message
		isSpec()
	}
	acquisition interface {
		message
		isAcquisition()
	}
	request[Response any] interface {
		message
		isRequest(Response)
	}
	topic[Event any] interface {
		message
		isTopic(Event)
	}
)

// root loads the library, and returns the handle for the messages that need no client.
var root = sync.OnceValues(func() (*native.Handle, error) {
	if err := native.Load(Version); err != nil {
		return nil, &Error{Code: ErrUnsupported, Message: "cannot load the native library", Causes: []string{err.Error()}}
	}
	handle, err := native.NewHandle()
	if err != nil {
		return nil, fromNative(err)
	}
	return handle, forwardLogs(handle)
})

func open(h *native.Handle, m spec) (*native.Handle, error) {
	payload, err := encode(m)
	if err != nil {
		return nil, err
	}
	opened, err := h.Open(m.name(), payload.JSON)
	return opened, fromNative(err)
}

func openRoot(m spec) (*native.Handle, error) {
	h, err := root()
	if err != nil {
		return nil, err
	}
	return open(h, m)
}

// call sends a request, and waits for its response.
func call[Response any](ctx context.Context, h *native.Handle, m request[Response]) (response Response, err error) {
	if ctx.Err() != nil {
		return response, cancelled(ctx)
	}
	operation, err := startRequest(h, m)
	if err != nil {
		return response, err
	}
	return awaitResponse[Response](ctx, operation)
}

func startRequest(h *native.Handle, m message) (native.Operation, error) {
	payload, err := encode(m)
	if err != nil {
		return native.Operation{}, err
	}
	operation, err := h.Start(m.name(), payload)
	return operation, fromNative(err)
}

// command sends a request that has no result.
func command(ctx context.Context, h *native.Handle, m request[struct{}]) error {
	_, err := call(ctx, h, m)
	return err
}

// local sends a request that needs no store, and therefore does not wait.
func local[Response any](h *native.Handle, m request[Response]) (Response, error) {
	return call(context.Background(), h, m)
}

// infallible sends a local request that has no input to reject.
func infallible[Response any](h *native.Handle, m request[Response]) Response {
	response, err := local(h, m)
	if err != nil {
		panic(err)
	}
	return response
}

func awaitResponse[Response any](ctx context.Context, operation native.Operation) (response Response, err error) {
	defer operation.Free()
	if !await(ctx, operation) {
		return response, unanswered(ctx)
	}
	return takeResponse[Response](ctx, operation)
}

func takeResponse[Response any](ctx context.Context, operation native.Operation) (response Response, err error) {
	payload, err := operation.Response()
	if err != nil {
		return response, failed(ctx, err)
	}
	return decode[Response](payload)
}

// acquire sends an acquisition, and returns [ErrBusy] if that has no lease.
func acquire(ctx context.Context, h *native.Handle, m acquisition) (*Lease, error) {
	payload, err := encode(m)
	if err != nil {
		return nil, err
	}
	return awaitLease(ctx, h, func(h *native.Handle) (native.Operation, error) { return h.Acquire(m.name(), payload) })
}

func awaitLease(ctx context.Context, h *native.Handle, start func(*native.Handle) (native.Operation, error)) (*Lease, error) {
	if ctx.Err() != nil {
		return nil, cancelled(ctx)
	}
	h, free := underEnclosing(ctx, h)
	defer free()
	operation, err := start(h)
	if err != nil {
		return nil, fromNative(err)
	}
	// This releases a lease that is granted, but not taken.
	defer operation.Free()
	if !await(ctx, operation) {
		return nil, unanswered(ctx)
	}
	granted, err := operation.Lease()
	switch {
	case err != nil:
		return nil, failed(ctx, err)
	case ctx.Err() != nil:
		operation.Cancel()
		return nil, cancelled(ctx)
	case granted == nil:
		return nil, ErrBusy
	}
	return newLease(granted), nil
}

// await reports whether operation has finished before ctx has ended.
func await(ctx context.Context, operation native.Operation) bool {
	done, stop := operation.Done()
	defer stop()
	select {
	case <-done:
		return true
	case <-ctx.Done():
	}
	if !isWait(ctx) || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return false
	}
	select {
	case <-done:
		return true
	case <-time.After(deadlineGrace):
		return false
	}
}

// unanswered returns the error for an operation that has outlasted ctx. The core exceeds a wait only while
// its first request has no response.
func unanswered(ctx context.Context) error {
	if !isWait(ctx) || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return cancelled(ctx)
	}
	err := &Error{Code: ErrStoreUnavailable, Message: "the store did not respond before the context's deadline", Retryable: true}
	return err.endedBy(ctx)
}

// failed converts the error of an operation, and adds that of ctx if it has ended.
func failed(ctx context.Context, err error) error {
	converted := fromNative(err)
	own, ok := converted.(*Error)
	if !ok {
		return converted
	}
	// The core's timer can fire a moment before the context's.
	if deadline, _ := ctx.Deadline(); isWait(ctx) && time.Until(deadline) <= 0 {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return own.endedBy(ctx)
	}
	return own
}

// deadlineGrace is how long after a context's deadline the core has to say why the wait has expired.
const deadlineGrace = 100 * time.Millisecond

// waitContext marks a context whose deadline the core knows as the call's wait.
type waitContext struct{ context.Context }

func isWait(ctx context.Context) bool {
	_, ok := ctx.(waitContext)
	return ok
}

// boundWait returns the wait for a call: the time until the deadline of ctx, unless configured is shorter.
// The core can then tell a busy lock from an outage.
func boundWait(ctx context.Context, configured *time.Duration) (context.Context, string) {
	const maxWait = 365 * 24 * time.Hour
	deadline, hasDeadline := ctx.Deadline()
	remaining := max(time.Until(deadline), time.Millisecond)
	if configured != nil && (!hasDeadline || *configured < remaining || *configured > maxWait) {
		return ctx, seconds(*configured)
	}
	if !hasDeadline || remaining > maxWait {
		return ctx, ""
	}
	return waitContext{ctx}, seconds(remaining)
}

func subscribe[Event any](h *native.Handle, m topic[Event]) (*native.Subscription, error) {
	payload, err := encode(m)
	if err != nil {
		return nil, err
	}
	subscription, err := h.Subscribe(m.name(), payload.JSON)
	return subscription, fromNative(err)
}

// watch returns a sequence that subscribes for each loop.
func watch[Event any](ctx context.Context, h *native.Handle, m topic[Event]) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		subscription, err := subscribe(h, m)
		if err == nil {
			defer subscription.Free()
		}
		events[Event](ctx, subscription, err)(yield)
	}
}

// events returns the events of a subscription, or else the error of subscribing. An error ends the sequence.
func events[Event any](ctx context.Context, subscription *native.Subscription, err error) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		var none Event
		if err != nil {
			yield(none, err)
			return
		}
		for ctx.Err() == nil {
			isReady, err := awaitResponse[bool](ctx, subscription.Ready())
			if err != nil {
				yield(none, err)
			}
			if !isReady {
				return
			}
			if payload, ok := subscription.TryNext(); ok && !yield(decode[Event](payload)) {
				return
			}
		}
		yield(none, cancelled(ctx))
	}
}
