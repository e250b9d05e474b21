package leasehold

import "context"

// DoubleBarrier is a reusable barrier that its parties enter and leave together.
type DoubleBarrier struct {
	lock    *Lock
	parties int
}

// BarrierMember is the membership of a [DoubleBarrier]. Releasing it leaves without waiting for the others.
type BarrierMember struct {
	*Lease
	lock *Lock
}

// DoubleBarrier returns a barrier for up to 100 parties. [TTL] sets how long a member that has crashed still
// counts as present. [Wait] limits entering, and then leaving.
func (c *Client) DoubleBarrier(name string, parties int, options ...Option) *DoubleBarrier {
	return &DoubleBarrier{c.Lock(name, options...), parties}
}

// Enter waits until all parties have arrived. If ctx ends first, the caller withdraws.
func (b *DoubleBarrier) Enter(ctx context.Context) (*BarrierMember, error) {
	m := msgEnterBarrier{Lock: b.lock.lockSpec(), Parties: b.parties}
	ctx, m.Lock.Options.Wait = b.lock.boundWait(ctx)
	lease, err := acquire(ctx, b.lock.handle, m)
	if err != nil {
		return nil, forLock(b.lock.name, err)
	}
	return &BarrierMember{lease, b.lock}, nil
}

// With enters the barrier, calls fn, and leaves. If fn fails, it leaves without waiting for the other members.
// A loss is handled as in [Lock.With].
func (b *DoubleBarrier) With(ctx context.Context, fn func(context.Context, *BarrierMember) error) error {
	member, err := b.Enter(ctx)
	if err != nil {
		return err
	}
	return member.run(ctx, func(work context.Context) error {
		if err := fn(work, member); err != nil {
			return err
		}
		return member.Leave(ctx)
	})
}

// Leave leaves the barrier, and waits until all members have left or their leases have expired.
//
// The member has left even if ctx ends first, and can call it again to go on waiting. It fails with
// [ErrLockLost] if the lease was lost, so that the others may have gone on without this member.
//
// The lease's contexts end first. If ctx is derived from one of them, that one ends when Leave returns.
func (m *BarrierMember) Leave(ctx context.Context) error {
	m.contexts.endExcept(ctx)
	defer m.contexts.end()
	ctx, wait := m.lock.boundWait(ctx)
	err := send(ctx, m.Lease, msgLeaveBarrier{Wait: wait})
	if err != nil && ctx.Err() != nil && m.Held() {
		_, loss := m.Release()
		return joinLoss(loss, err)
	}
	return err
}
