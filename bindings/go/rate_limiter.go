package leasehold

import (
	"context"
	"time"

	"leasehold/internal/native"
)

// RateAlgorithm is how a [RateLimiter] counts permits.
type RateAlgorithm string

// The values of RateAlgorithm.
const (
	// SlidingWindow admits at most Limit permits in any period of the window's length. It is the default.
	SlidingWindow RateAlgorithm = "sliding_window"
	// TokenBucket admits at most Burst + Limit × elapsed / Window permits in any period.
	TokenBucket RateAlgorithm = "token_bucket"
)

// Rate is the limit of a [RateLimiter].
type Rate struct {
	// Limit is the number of permits per Window.
	Limit  int64
	Window time.Duration
	// Algorithm is how they are counted.
	Algorithm RateAlgorithm
	// Burst is the size of a token bucket. The default is Limit.
	Burst int64
	// FailOpen allows calls during an outage, instead of failing them.
	FailOpen bool
}

// RateLimiter bounds how many permits all clients together can take per window.
//
// A request takes all of its weight or nothing. A call that fails or is cancelled may have taken its permits.
type RateLimiter struct{ handle *native.Handle }

// RateLimiter returns a rate limiter.
func (c *Client) RateLimiter(name string, r Rate) (*RateLimiter, error) {
	handle, err := open(c.handle, msgOpenRateLimiter{
		Name: name, Limit: r.Limit, Window: seconds(r.Window), Algorithm: string(r.Algorithm),
		Burst: optional(r.Burst), FailOpen: &r.FailOpen,
	})
	if err != nil {
		return nil, err
	}
	return &RateLimiter{handle}, nil
}

// TryAcquire takes weight permits if they are all available. Otherwise it returns [ErrRateLimited], and a
// decision that says when to retry.
func (l *RateLimiter) TryAcquire(ctx context.Context, weight int64) (RateDecision, error) {
	return requireAllowed(call(ctx, l.handle, msgRateLimiterTryAcquire{Weight: weight}))
}

// Acquire waits until it has taken weight permits. It fails with [ErrLockTimeout] as soon as they cannot be
// available by the deadline of ctx.
func (l *RateLimiter) Acquire(ctx context.Context, weight int64) (RateDecision, error) {
	ctx, wait := boundWait(ctx, nil)
	return call(ctx, l.handle, msgRateLimiterAcquire{Weight: weight, Wait: wait})
}

// Peek is like [RateLimiter.TryAcquire], but takes nothing.
func (l *RateLimiter) Peek(ctx context.Context, weight int64) (RateDecision, error) {
	return requireAllowed(call(ctx, l.handle, msgRateLimiterPeek{Weight: weight}))
}

// Reset frees all permits, for example after a successful login. It never fails open.
func (l *RateLimiter) Reset(ctx context.Context) error {
	return command(ctx, l.handle, msgRateLimiterReset{})
}

func requireAllowed(decision RateDecision, err error) (RateDecision, error) {
	if err == nil && !decision.Allowed {
		return decision, ErrRateLimited
	}
	return decision, err
}
