package leasehold

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"leasehold/internal/native"
)

// leaseContext is the context of the work under a lease.
type leaseContext struct {
	context.Context
	cancel context.CancelCauseFunc
	lease  *native.Lease
}

// Err reads the clock, so that work which resumes from a pause sees the loss before its notification.
func (c *leaseContext) Err() error {
	if c.Context.Err() == nil {
		c.cancelIfLost()
	}
	return c.Context.Err()
}

// Done reads the clock too.
func (c *leaseContext) Done() <-chan struct{} {
	_ = c.Err()
	return c.Context.Done()
}

// Value also has the context under itself as the key, for isAncestorOf.
func (c *leaseContext) Value(key any) any {
	if key == c {
		return c
	}
	return c.Context.Value(key)
}

func (c *leaseContext) isAncestorOf(other context.Context) bool { return other.Value(c) != nil }

func (c *leaseContext) cancelIfLost() {
	if loss := lossOf(c.lease); loss != nil {
		c.cancel(loss)
	}
}

func lossOf(lease *native.Lease) error {
	if lease.LostReason() == "" {
		return nil
	}
	handle := lease.Handle()
	defer handle.Free()
	if loss := infallible(handle, msgLostError{}); loss != nil {
		return forLock(lease.Name(), loss)
	}
	return nil
}

// timerDelays are the times after a lease's deadline at which a timer checks it. One timer is not enough, because
// its goroutine goes to the back of the run queue if another timer fires with it.
var timerDelays = [...]time.Duration{0, 40 * time.Millisecond, 120 * time.Millisecond, 300 * time.Millisecond}

// checkRetryDelay is the time after which an unfinished check of the deadline is repeated.
const checkRetryDelay = 20 * time.Millisecond

// contextSet has the contexts of a lease, and cancels them when it ends.
//
// The core's notification of a loss queues behind all runnable goroutines, which takes seconds in a busy process.
// The goroutine of a timer runs next instead, so timers also ask the core at the lease's deadline.
type contextSet struct {
	lease *native.Lease

	mutex    sync.Mutex
	contexts map[*leaseContext]struct{}
	hasEnded atomic.Bool
	// These are nil until the first context is added.
	stopListening func()
	timers        [len(timerDelays)]*time.Timer
}

func (s *contextSet) add(parent context.Context) (context.Context, context.CancelFunc) {
	ctx := &leaseContext{lease: s.lease}
	ctx.Context, ctx.cancel = context.WithCancelCause(parent)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.hasEnded.Load() {
		ctx.cancel(lossOf(s.lease))
		return ctx, func() {}
	}
	if s.contexts == nil {
		s.contexts = map[*leaseContext]struct{}{}
		s.watch()
	}
	s.contexts[ctx] = struct{}{}
	return ctx, func() {
		ctx.cancel(nil)
		s.mutex.Lock()
		defer s.mutex.Unlock()
		delete(s.contexts, ctx)
	}
}

// hasAncestorOf reports whether other is derived from one of the contexts.
func (s *contextSet) hasAncestorOf(other context.Context) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for ctx := range s.contexts {
		if ctx.isAncestorOf(other) {
			return true
		}
	}
	return false
}

// watch starts the listener and the timers. The caller holds the mutex.
func (s *contextSet) watch() {
	s.stopListening = s.lease.OnLoss(s.endIfLost)
	// No timer may fire until all exist.
	for index := range s.timers {
		s.timers[index] = time.AfterFunc(math.MaxInt64, s.checkDeadline)
	}
	s.resetTimers(time.Now().Add(s.lease.Remaining()))
}

// checkDeadline ends the contexts, or moves the timers to the new deadline if the lease was renewed.
func (s *contextSet) checkDeadline() {
	now := time.Now()
	// A native call can send this goroutine to the back of the run queue. Another check then takes over.
	s.resetTimers(now.Add(checkRetryDelay))
	if remaining := s.lease.Remaining(); remaining > 0 {
		// The minimum prevents a busy loop while the clock of a test store stands still.
		s.resetTimers(now.Add(max(remaining, time.Millisecond)))
		return
	}
	// If the lease was not lost, it is being detached, and Detach ends the contexts.
	s.endIfLost()
}

// resetTimers takes no mutex, so that a check that was preempted cannot block the next one.
func (s *contextSet) resetTimers(deadline time.Time) {
	if s.hasEnded.Load() {
		return
	}
	for index, timer := range s.timers {
		timer.Reset(time.Until(deadline.Add(timerDelays[index])))
	}
}

func (s *contextSet) endIfLost() {
	loss := lossOf(s.lease)
	if loss == nil {
		return
	}
	// The timers stop last, in case this goroutine is preempted.
	s.mutex.Lock()
	for ctx := range s.contexts {
		ctx.cancel(loss)
	}
	s.mutex.Unlock()
	s.end()
}

// end cancels all present and future contexts. Their cause is the loss, if there was one.
func (s *contextSet) end() { s.endExcept(context.Background()) }

// endExcept is like end, but does not cancel inUse.
func (s *contextSet) endExcept(inUse context.Context) {
	for _, ctx := range s.markEnded() {
		if ctx.Err() == nil && !ctx.isAncestorOf(inUse) {
			ctx.cancel(nil)
		}
	}
}

// markEnded stops the listener and the timers, and returns the contexts to cancel. They stay in the set, so that
// a concurrent release cannot overtake their cancellation.
func (s *contextSet) markEnded() []*leaseContext {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if !s.hasEnded.Swap(true) && s.stopListening != nil {
		s.stopListening()
		for _, timer := range s.timers {
			timer.Stop()
		}
	}
	return slices.Collect(maps.Keys(s.contexts))
}
