package leasehold

import (
	"context"
	"iter"
)

// Election is a leader election. The leader holds a lock, and publishes a value of at most 60 KiB, such as
// its address.
type Election struct{ lock *Lock }

// Leadership is the lease of an election's leader. Send its fencing token with every write that only the leader
// may make. Releasing it resigns, and notifies the observers.
type Leadership struct{ *Lease }

// Election returns an election. See [Client.Lock] for the options. A campaign with an owner is rejected.
func (c *Client) Election(name string, options ...Option) *Election {
	return &Election{c.Lock(name, options...)}
}

// Campaign waits to become the leader, and publishes value. See [Lock.Acquire].
func (e *Election) Campaign(ctx context.Context, value []byte) (*Leadership, error) {
	m := msgCampaign{Lock: e.lock.lockSpec(), Value: value}
	ctx, m.Lock.Options.Wait = e.lock.boundWait(ctx)
	return e.campaign(ctx, m)
}

// TryCampaign becomes the leader without waiting, or returns [ErrBusy].
func (e *Election) TryCampaign(ctx context.Context, value []byte) (*Leadership, error) {
	return e.campaign(ctx, msgCampaign{Lock: e.lock.lockSpec(), Value: value, TryOnly: optional(true)})
}

func (e *Election) campaign(ctx context.Context, m msgCampaign) (*Leadership, error) {
	lease, err := acquire(ctx, e.lock.handle, m)
	if err != nil {
		return nil, forLock(e.lock.name, err)
	}
	return &Leadership{lease}, nil
}

// With campaigns, calls fn, and resigns. A loss is handled as in [Lock.With].
func (e *Election) With(ctx context.Context, value []byte, fn func(context.Context, *Leadership) error) error {
	leadership, err := e.Campaign(ctx, value)
	if err != nil {
		return err
	}
	return leadership.run(ctx, func(ctx context.Context) error { return fn(ctx, leadership) })
}

// Leader returns the current leader, or [ErrNotFound].
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	return found(call(ctx, e.lock.handle, msgGetLeader{Name: e.lock.name}))
}

// Observe returns the current leader, and then each change of the leader or its value. Nil means that there
// is none.
//
// Rapid changes may be conflated. A leader that has crashed is reported when its lease expires. The sequence
// ends only with an error: that of ctx, or [ErrStoreUnavailable] after an outage of 15 s.
func (e *Election) Observe(ctx context.Context) iter.Seq2[*Leader, error] {
	return watch(ctx, e.lock.handle, msgLeaderChanges{Name: e.lock.name})
}

// Proclaim publishes a new value. After an error of the store, observers may see either value.
func (l *Leadership) Proclaim(ctx context.Context, value []byte) error {
	return send(ctx, l.Lease, msgProclaim{Value: value})
}
