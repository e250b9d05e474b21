package leasehold

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"leasehold/internal/native"
)

// SagaConfig defines a [Saga]. The zero value of a field stands for its default.
type SagaConfig[Input any] struct {
	// Steps has up to 100 steps. Inspecting sagas needs none. To change them, use a new name.
	Steps []SagaStep[Input]
	// TTL is that of all leases. The default is 30 s.
	TTL time.Duration
	// Retention is how long a completed or compensated saga is kept. The default is 24 hours.
	Retention time.Duration
	// Codec converts the input and the results, which together have at most 32 KiB. The default is JSON.
	Codec Codec
}

// Saga runs steps in order. If one fails, those that have started are compensated in reverse order.
//
// Progress is kept in the store, so [Saga.Recover] in any process can finish a saga whose process has crashed or
// whose context has ended.
type Saga[Input any] struct {
	handle *native.Handle
	steps  []SagaStep[Input]
	codec  Codec
}

// NewSaga returns the definition with the given name.
func NewSaga[Input any](client *Client, name string, c SagaConfig[Input]) (*Saga[Input], error) {
	m := msgOpenSaga{Name: name, TTL: optionalSeconds(c.TTL), Retention: optionalSeconds(c.Retention)}
	for _, step := range c.Steps {
		if step.Action == nil {
			return nil, &Error{Code: ErrInvalidInput, Message: fmt.Sprintf("step %q has no Action", step.Name)}
		}
		m.Steps = append(m.Steps, step.spec())
	}
	handle, err := open(client.handle, m)
	if err != nil {
		return nil, err
	}
	return &Saga[Input]{handle, slices.Clone(c.Steps), codecOrDefault(c.Codec)}, nil
}

// Run runs a saga to its end. The error is nil only if every action has succeeded. After a step's failure it
// matches [ErrSagaCompensated] or [ErrSagaFailed], and the status has the details.
//
// If the id exists, it waits until no other process runs that saga, and continues it or returns its outcome. It
// fails with [ErrLockLost] if this process loses the right to run the saga.
func (s *Saga[Input]) Run(ctx context.Context, id string, input Input) (SagaStatus, error) {
	data, _, err := roundTrip(s.codec, input)
	if err != nil {
		return SagaStatus{}, err
	}
	m := msgStartSaga{ID: id, Input: data}
	for _, step := range s.steps {
		locks := sagaStepLocks{Step: step.Name}
		if step.Locks != nil {
			locks.Names = step.Locks(input)
		}
		m.Locks = append(m.Locks, locks)
	}
	return requireCompleted(s.drive(ctx, s.handle, m))
}

// Resume takes over a saga, and runs it like [Saga.Run]. It returns [ErrBusy] if another process runs it.
func (s *Saga[Input]) Resume(ctx context.Context, id string) (SagaStatus, error) {
	return requireCompleted(s.drive(ctx, s.handle, msgResumeSaga{ID: id}))
}

// Retry continues the compensation of a saga in the state [SagaStateFailed]. Its errors are those of [Saga.Run],
// so it returns [ErrSagaCompensated] once all steps are undone.
func (s *Saga[Input]) Retry(ctx context.Context, id string) (SagaStatus, error) {
	return requireCompleted(s.drive(ctx, s.handle, msgRetrySaga{ID: id}))
}

// Recover resumes each unfinished saga that no process runs, and returns those that it has finished. One that
// cannot be continued is logged and skipped. Call it at startup, and then periodically.
func (s *Saga[Input]) Recover(ctx context.Context) (finished []SagaStatus, err error) {
	recovery, err := open(s.handle, msgOpenSagaRecovery{})
	for err == nil {
		var status *SagaStatus
		if status, err = s.drive(ctx, recovery, msgNextRecoveredSaga{}); status != nil {
			finished = append(finished, *status)
		}
	}
	if errors.Is(err, ErrBusy) {
		return finished, nil
	}
	return finished, err
}

// Status returns the status of a saga, or [ErrNotFound] if it does not exist or has expired.
func (s *Saga[Input]) Status(ctx context.Context, id string) (SagaStatus, error) {
	return found(call(ctx, s.handle, msgGetSagaStatus{ID: id}))
}

// List returns all sagas of this definition, sorted by id. It scans the keyspace on Redis.
func (s *Saga[Input]) List(ctx context.Context) ([]SagaStatus, error) {
	return call(ctx, s.handle, msgListSagas{})
}

func requireCompleted(outcome *SagaStatus, err error) (SagaStatus, error) {
	status, err := found(outcome, err)
	switch {
	case err != nil || status.State == SagaStateCompleted:
		return status, err
	case status.State == SagaStateCompensated:
		return status, fmt.Errorf("%w: step %q of %q failed: %s", ErrSagaCompensated, status.FailedStep, status.ID, status.Cause)
	}
	return status, fmt.Errorf("%w: cannot compensate step %q of %q: %s", ErrSagaFailed, status.Step, status.ID, status.LastError)
}

// drive acquires a saga, and runs its tasks. The status is nil only for a saga that a recovery has skipped.
func (s *Saga[Input]) drive(ctx context.Context, h *native.Handle, start acquisition) (*SagaStatus, error) {
	run, err := acquire(ctx, h, start)
	if err != nil {
		return nil, err
	}
	defer run.Release()
	tasks := run.native.Handle()
	defer tasks.Free()
	for {
		task, err := acquire(ctx, tasks, msgNextSagaTask{})
		if errors.Is(err, ErrBusy) {
			return local(tasks, msgGetSagaOutcome{})
		}
		if err != nil {
			return nil, err
		}
		// The next request fails if the run cannot go on.
		_ = task.runAndReport(ctx, func(ctx context.Context) (encoder, error) { return s.perform(ctx, task) })
	}
}

// perform calls a task's action or compensation.
func (s *Saga[Input]) perform(ctx context.Context, task *Lease) (encoder, error) {
	described, err := ask(context.Background(), task, msgDescribeSagaTask{})
	if err != nil {
		return nil, err
	}
	// The task's own lease and the saga's precede those of the locks.
	leases := task.split()
	attempt := &SagaAttempt[Input]{
		SagaID: described.SagaID, Step: described.Step, Number: described.Attempt,
		IdempotencyKey: described.IdempotencyKey, ActionKey: described.ActionKey,
		Leases: slices.Clone(leases[len(leases)-len(described.Locks):]), results: described.Results, codec: s.codec,
	}
	if described.FencingToken != nil {
		attempt.FencingToken = *described.FencingToken
	}
	if described.Input != nil {
		if err := s.codec.Unmarshal(described.Input, &attempt.Input); err != nil {
			return nil, undecodableError{err}
		}
	}
	step := s.steps[slices.IndexFunc(s.steps, func(step SagaStep[Input]) bool { return step.Name == described.Step })]
	if described.IsCompensation {
		return noValue, step.Compensate(ctx, attempt)
	}
	result, err := step.Action(ctx, attempt)
	if result == nil {
		return noValue, err
	}
	return func() ([]byte, error) { return marshal(s.codec, result) }, err
}
