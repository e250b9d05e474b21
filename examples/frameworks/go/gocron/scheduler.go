// Package scheduler lets the gocron schedulers of several hosts share their jobs, through leasehold.
package scheduler

import (
	"context"
	"sync"

	"github.com/go-co-op/gocron/v2"

	"leasehold"
)

// Locker is for gocron.WithDistributedLocker. A run takes the lock that is named after its job, or is skipped.
//
// Give it a [leasehold.MinHold] that covers the difference between the hosts' clocks. Otherwise a host that is late
// finds the lock free again, and repeats a short run.
type Locker struct {
	Client  *leasehold.Client
	Options []leasehold.Option
}

// Lock implements gocron.Locker.
func (l Locker) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	lease, err := l.Client.Lock("gocron:"+key, l.Options...).TryAcquire(ctx)
	if err != nil {
		return nil, err
	}
	return lock{lease}, nil
}

type lock struct{ lease *leasehold.Lease }

func (l lock) Unlock(context.Context) error {
	_, err := l.lease.Release()
	return err
}

// Elector is for gocron.WithDistributedElector. One host runs all jobs, until it resigns or loses its lease.
type Elector struct {
	Election *leasehold.Election

	mutex      sync.Mutex
	leadership *leasehold.Leadership
}

// IsLeader implements gocron.Elector, which asks before each run. A host that does not lead tries to take over.
func (e *Elector) IsLeader(ctx context.Context) (err error) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	if e.leadership == nil || !e.leadership.Held() {
		e.leadership, err = e.Election.TryCampaign(ctx, nil)
	}
	return err
}

// Resign lets another host take over. Call it after the scheduler's Shutdown.
func (e *Elector) Resign() (err error) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	if e.leadership != nil {
		_, err = e.leadership.Release()
	}
	return err
}
