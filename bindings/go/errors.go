package leasehold

import (
	"context"
	"errors"
	"slices"
	"strings"

	"leasehold/internal/native"
)

// Code is the kind of an [Error]. Its value is stable, and is the same in every language.
type Code string

// The codes, for use with [errors.Is].
const (
	// ErrInvalidInput means that an argument is invalid.
	ErrInvalidInput Code = "INVALID_INPUT"
	// ErrUnsupported means that the store, the platform or the build does not support the operation.
	ErrUnsupported Code = "UNSUPPORTED"
	// ErrLockTimeout means that the wait, or the context's deadline, expired while the lock was busy.
	ErrLockTimeout Code = "LOCK_TIMEOUT"
	// ErrQueueFull means that the lock already has [MaxQueue] waiters.
	ErrQueueFull Code = "QUEUE_FULL"
	// ErrCancelled means that the call was cancelled, usually by its context.
	ErrCancelled Code = "CANCELLED"
	// ErrDeadlock means that the wait is part of a deadlock. Release the owner's other leases before retrying.
	ErrDeadlock Code = "DEADLOCK"
	// ErrLockLost means that the lease ended before its release. Stop the work that it protected.
	ErrLockLost Code = "LOCK_LOST"
	// ErrStoreUnavailable means that the store did not respond in time.
	ErrStoreUnavailable Code = "STORE_UNAVAILABLE"
	// ErrStoreFailed means that the store rejected the request, or is misconfigured or corrupt.
	ErrStoreFailed Code = "STORE_FAILED"
	// ErrStateLost means that the store no longer has the state of a latch, barrier or election.
	ErrStateLost Code = "STATE_LOST"
	// ErrLoadFailed means that a cache's loader failed in another call, whose load the caller had joined.
	ErrLoadFailed Code = "LOAD_FAILED"
	// ErrForked does not occur in Go, whose programs do not fork.
	ErrForked Code = "FORKED"
	// ErrShutDown means that the client was closed.
	ErrShutDown Code = "SHUT_DOWN"
	// ErrInternal means a bug in leasehold. Please report it with the message.
	ErrInternal Code = "INTERNAL"
)

func (c Code) Error() string { return "leasehold: " + string(c) }

var (
	// ErrBusy is returned by a call that does not wait, if the lock is held. An outage is never reported as busy.
	ErrBusy = errors.New("leasehold: the lock is busy")
	// ErrNotFound is returned by a lookup if there is no leader, run, saga or cache entry.
	ErrNotFound = errors.New("leasehold: not found")
	// ErrAbsent is what a cache's loader returns if the source has no value. The cache stores and returns it.
	ErrAbsent = errors.New("leasehold: the source has no value")
	// ErrRateLimited is returned if a [RateLimiter] denies a request. The decision says when to retry.
	ErrRateLimited = errors.New("leasehold: the rate limit is exceeded")
	// ErrStillHeld is returned if a holder has not followed a release request within its grace period.
	ErrStillHeld = errors.New("leasehold: the lock is still held")
	// ErrSagaCompensated means that an action of a saga has failed, and its steps were undone.
	ErrSagaCompensated = errors.New("leasehold: the saga was compensated")
	// ErrSagaFailed means that a compensation has failed too. Fix the cause, and call [Saga.Retry].
	ErrSagaFailed = errors.New("leasehold: the saga has failed")
)

// callResults are the errors that state the result of one call.
var callResults = []error{
	ErrBusy, ErrNotFound, ErrAbsent, ErrRateLimited, ErrStillHeld, ErrSagaCompensated, ErrSagaFailed,
}

// Error is an error from leasehold.
type Error struct {
	Code Code `json:"code"`
	// Message says what failed, without the causes.
	Message string `json:"message"`
	// Lock is the name of the lock that was lost, or of the lock, election, barrier, service or cache that a call
	// failed to acquire. A multi-lock's names are separated by ", ". It is empty for other errors.
	Lock string `json:"lock,omitzero"`
	// Retryable reports whether the same call may succeed later.
	Retryable bool `json:"retryable"`
	// Reason says why the lease was lost, if the error reports a loss.
	Reason LostReason `json:"reason,omitzero"`
	// Cycle has one line for each wait of a deadlock, starting with the caller's.
	Cycle []string `json:"cycle"`
	// Causes has the messages of the underlying errors, starting with the direct cause.
	Causes []string `json:"causes"`

	// The error and the cause of the context that has ended the call.
	wrapped []error
}

func (e *Error) Error() string {
	return strings.Join(append([]string{"leasehold", e.Message}, e.Causes...), ": ")
}

// Unwrap returns the code, and the error and the cause of the context if that has ended the call.
func (e *Error) Unwrap() []error { return append([]error{e.Code}, e.wrapped...) }

// endedBy adds the error and the cause of ctx.
func (e *Error) endedBy(ctx context.Context) *Error {
	e.wrapped = []error{ctx.Err()}
	if cause := context.Cause(ctx); !isResultOfAnotherCall(cause) {
		e.wrapped = append(e.wrapped, cause)
	}
	return e
}

// isResultOfAnotherCall reports whether cause would be mistaken for a statement about this call. An errgroup
// makes the error of one call the cause for all others. A loss concerns all work under the lease.
func isResultOfAnotherCall(cause error) bool {
	if own, ok := errors.AsType[*Error](cause); ok {
		return own.Code != ErrLockLost
	}
	return slices.ContainsFunc(callResults, func(result error) bool { return errors.Is(cause, result) })
}

func cancelled(ctx context.Context) error {
	err := &Error{Code: ErrCancelled, Message: "the call was cancelled", Retryable: true}
	err.Causes = []string{strings.TrimPrefix(context.Cause(ctx).Error(), "leasehold: ")}
	return err.endedBy(ctx)
}

// fromNative converts an error of the native library, and returns any other as it is.
func fromNative(err error) error {
	failure, ok := err.(native.Failure)
	if !ok {
		return err
	}
	decoded, err := decode[*Error](native.Payload{JSON: string(failure)})
	if err != nil {
		return err
	}
	return decoded
}

// forLock sets the Lock of an error that the caller has just received from the core.
func forLock(name string, err error) error {
	if own, ok := err.(*Error); ok {
		own.Lock = name
	}
	return err
}

// found turns a missing result into [ErrNotFound].
func found[T any](value *T, err error) (T, error) {
	if value == nil {
		var zero T
		if err == nil {
			err = ErrNotFound
		}
		return zero, err
	}
	return *value, nil
}
