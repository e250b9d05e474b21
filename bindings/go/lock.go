package leasehold

import (
	"context"
	"encoding/json"
	"errors"
	"sync"

	"leasehold/internal/native"
)

// Lock is a named lock and its options. It can be acquired repeatedly, and by several goroutines.
type Lock struct {
	handle *native.Handle
	name   string
	lockOptions
	// A manager's configuration may have a wait, which a context's deadline must not replace.
	isManaged  bool
	isAdaptive bool
}

// Lock returns an exclusive lock, whose name has 1 to 1,024 bytes of UTF-8. Nothing is validated, and the store is
// not contacted, until it is acquired.
func (c *Client) Lock(name string, options ...Option) *Lock {
	return &Lock{handle: c.handle, name: name, lockOptions: applyOptions(options)}
}

// WithLock is short for c.Lock(name, options...).With(ctx, fn).
func (c *Client) WithLock(ctx context.Context, name string, fn func(context.Context, *Lease) error, options ...Option) error {
	return c.Lock(name, options...).With(ctx, fn)
}

// Name returns the lock's name.
func (l *Lock) Name() string { return l.name }

// With acquires the lock, calls fn, and releases the lock, also if fn panics.
//
// The context of fn is cancelled if the lease ends, and when fn returns. The error is that of
// [Lock.Acquire] or of fn. If the lease was lost, it matches [ErrLockLost], even if fn has succeeded.
//
// If fn takes other locks, the Lock of an [Error] says which one timed out. To skip a busy lock, use [Lock.TryWith].
func (l *Lock) With(ctx context.Context, fn func(context.Context, *Lease) error) error {
	lease, err := l.Acquire(ctx)
	if err != nil {
		return err
	}
	return lease.run(ctx, func(ctx context.Context) error { return fn(ctx, lease) })
}

// TryWith is like [Lock.With], but skips fn if the lock is busy, and reports whether it acquired the lock.
//
// A skip is no error, so it cannot be confused with an [ErrBusy] or an [ErrLockTimeout] that fn returns.
func (l *Lock) TryWith(ctx context.Context, fn func(context.Context, *Lease) error) (acquired bool, err error) {
	lease, err := l.TryAcquire(ctx)
	if errors.Is(err, ErrBusy) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, lease.run(ctx, func(ctx context.Context) error { return fn(ctx, lease) })
}

// Acquire waits for the lock. Release the lease on every path, or use [Lock.With].
//
// The context limits only the wait: the lease outlives it. If the wait or the context's deadline expires, the
// error is [ErrLockTimeout], or [ErrStoreUnavailable] during an outage.
func (l *Lock) Acquire(ctx context.Context) (*Lease, error) {
	if l.isAdaptive {
		lease, err := acquire(ctx, l.handle, msgAcquireAdaptive{Lock: l.lockSpec()})
		return lease, forLock(l.name, err)
	}
	ctx, wait := l.boundWait(ctx)
	return l.acquire(ctx, native.LockCall{Wait: wait})
}

// TryAcquire acquires the lock without waiting for it, or returns [ErrBusy].
func (l *Lock) TryAcquire(ctx context.Context) (*Lease, error) {
	return l.acquire(ctx, native.LockCall{TryOnly: true})
}

func (l *Lock) acquire(ctx context.Context, call native.LockCall) (lease *Lease, err error) {
	call.Name, call.Owner = l.name, string(l.owner)
	if call.Options, err = parsedOptions(l.spec); err != nil {
		return nil, err
	}
	lease, err = awaitLease(ctx, l.handle, func(h *native.Handle) (native.Operation, error) { return h.Lock(call) })
	return lease, forLock(l.name, err)
}

func (l *Lock) boundWait(ctx context.Context) (context.Context, string) {
	if l.isManaged && l.wait == nil {
		return ctx, ""
	}
	return boundWait(ctx, l.wait)
}

// lockSpec returns the lock as a part of a message.
func (l *Lock) lockSpec() lockSpec {
	options := l.spec
	_, options.Wait = boundWait(context.Background(), l.wait)
	return lockSpec{Name: l.name, Options: options, Owner: string(l.owner)}
}

// optionSets has the sets of options that the core has parsed. Most programs use many names and few sets.
var optionSets = struct {
	sync.Mutex
	byJSON map[string]*native.Handle
}{byJSON: map[string]*native.Handle{}}

func parsedOptions(options optionsSpec) (*native.Handle, error) {
	const maxSets = 256
	key, _ := json.Marshal(options)
	optionSets.Lock()
	defer optionSets.Unlock()
	if parsed, ok := optionSets.byJSON[string(key)]; ok {
		return parsed, nil
	}
	parsed, err := openRoot(msgParseOptions{Options: options})
	if err != nil {
		return nil, err
	}
	if len(optionSets.byJSON) >= maxSets {
		clear(optionSets.byJSON)
	}
	optionSets.byJSON[string(key)] = parsed
	return parsed, nil
}
