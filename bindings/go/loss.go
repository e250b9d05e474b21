package leasehold

import (
	"context"
	"sync"

	"leasehold/internal/native"
)

// lossSignal cancels the contexts of a lease when it is lost.
type lossSignal struct {
	lease *native.Lease

	mutex    sync.Mutex
	contexts map[*leaseContext]struct{}
	// It is nil while the signal does not listen.
	stop func()
}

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
		return loss
	}
	return nil
}

func (s *lossSignal) context(parent context.Context) (context.Context, context.CancelFunc) {
	ctx := &leaseContext{lease: s.lease}
	ctx.Context, ctx.cancel = context.WithCancelCause(parent)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.contexts == nil {
		s.contexts = map[*leaseContext]struct{}{}
	}
	s.contexts[ctx] = struct{}{}
	if s.stop == nil && s.lease.AnyHeld() {
		s.stop = s.lease.OnLoss(s.notify)
	} else {
		ctx.cancelIfLost()
	}
	return ctx, func() {
		ctx.cancel(nil)
		s.mutex.Lock()
		defer s.mutex.Unlock()
		delete(s.contexts, ctx)
	}
}

func (s *lossSignal) notify() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for ctx := range s.contexts {
		ctx.cancelIfLost()
	}
}

func (s *lossSignal) stopIfEnded() {
	s.mutex.Lock()
	stop := s.stop
	s.mutex.Unlock()
	if stop != nil && !s.lease.AnyHeld() {
		stop()
		// The notification of a loss may have been on its way.
		s.notify()
	}
}
