package leasehold

import (
	"context"
	"time"
)

// SagaStep is one step of a [Saga]. Its action and its compensation can be repeated, so they must be idempotent.
type SagaStep[Input any] struct {
	// Name is unique within the saga.
	Name string
	// Locks returns the names of the locks that the step needs. It may be nil.
	Locks func(Input) []string
	// Action does the work. Later attempts read its result, which may be nil, with [SagaAttempt.Result]. Any
	// error but a [Permanent] one is retried.
	Action func(context.Context, *SagaAttempt[Input]) (result any, err error)
	// Compensate undoes the action, and may be nil. It also runs if the action failed, so there may be nothing to undo.
	Compensate func(context.Context, *SagaAttempt[Input]) error
	// Timeout is the time after which an attempt is cancelled and has failed. The default is 60 s. An action
	// that returns all the same is compensated, and is not repeated.
	Timeout time.Duration
	// LockWait is how long an attempt waits for its locks. The default is 60 s.
	LockWait time.Duration
	// Retry is the policy for the action, and CompensationRetry for the compensation.
	Retry, CompensationRetry SagaRetry
	// ReleaseEarly releases the locks after the action, instead of at the end of the saga.
	ReleaseEarly bool
}

// SagaRetry sets how an action or a compensation is retried. The zero value of a field stands for its default.
type SagaRetry struct {
	// MaxAttempts is 3 for an action, and 10 for a compensation, by default.
	MaxAttempts int
	// InitialDelay is the delay before the first retry, which then doubles. The default is 100 ms.
	InitialDelay time.Duration
	// MaxDelay is the longest delay between attempts. The default is 10 s.
	MaxDelay time.Duration
}

func (s SagaStep[Input]) spec() sagaStepSpec {
	return sagaStepSpec{
		Name: s.Name, HasCompensation: s.Compensate != nil, ReleaseEarly: &s.ReleaseEarly,
		Timeout: optionalSeconds(s.Timeout), LockWait: optionalSeconds(s.LockWait),
		Retry: s.Retry.spec(), CompensationRetry: s.CompensationRetry.spec(),
	}
}

func (r SagaRetry) spec() *sagaRetrySpec {
	return optional(sagaRetrySpec{
		MaxAttempts:  optional(r.MaxAttempts),
		InitialDelay: optionalSeconds(r.InitialDelay),
		MaxDelay:     optionalSeconds(r.MaxDelay),
	})
}

// Permanent wraps an error with which an action or a compensation skips its remaining attempts, such as a
// declined payment. It returns nil for nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// SagaAttempt is one attempt of a step's action or compensation.
type SagaAttempt[Input any] struct {
	// SagaID and Input are those with which the saga was started.
	SagaID string
	Input  Input
	// Step is the step's name.
	Step string
	// Number counts the attempts, from 1.
	Number int
	// IdempotencyKey is the same for all attempts of this action or compensation, and different for every other.
	IdempotencyKey string
	// ActionKey is the idempotency key of the step's action, with which a compensation can find its effects.
	ActionKey string
	// FencingToken is greater than those of all earlier attempts in this saga, or 0 if the store has none.
	FencingToken int64
	// Leases are those of the locks that are held for this step and the earlier ones. The saga releases them.
	Leases []*Lease

	results []SagaStepResult
	codec   Codec
}

// Result decodes the result of a step into pointer. It returns [ErrNotFound] if the action has not succeeded, or
// has no result.
//
// Return any other error from the step. It leaves the saga to a process that can decode it, and uses no attempt.
func (a *SagaAttempt[Input]) Result(step string, pointer any) error {
	for _, result := range a.results {
		if result.Step != step || result.Value == nil {
			continue
		}
		if err := a.codec.Unmarshal(result.Value, pointer); err != nil {
			return undecodableError{err}
		}
		return nil
	}
	return ErrNotFound
}
