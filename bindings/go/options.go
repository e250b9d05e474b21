package leasehold

import (
	"crypto/rand"
	"encoding/hex"
	"time"
)

// Option sets an option of a lock. Options are validated when the lock is acquired.
type Option func(*lockOptions)

type lockOptions struct {
	spec  optionsSpec
	wait  *time.Duration
	owner Owner
}

func applyOptions(options []Option) (all lockOptions) {
	for _, option := range options {
		option(&all)
	}
	return all
}

// Owner is an identity for the locks of one unit of work, from [NewOwner]. Reentrancy and deadlock
// detection use it instead of the goroutine. It is 32 hexadecimal digits, which may be sent to another process.
type Owner string

// NewOwner returns a random owner. See [OwnedBy].
func NewOwner() Owner {
	var id [16]byte
	rand.Read(id[:])
	return Owner(hex.EncodeToString(id[:]))
}

// TTL sets how long the lease lasts without a renewal, from 10 ms to 365 days. The default is 30 s.
func TTL(ttl time.Duration) Option { return func(o *lockOptions) { o.spec.TTL = seconds(ttl) } }

// Wait limits how long an acquire waits, from zero to 365 days. The context's deadline limits it too, but also
// applies to the work under the lock. The default is unlimited.
func Wait(wait time.Duration) Option { return func(o *lockOptions) { o.wait = &wait } }

// Renew sets whether the lease is renewed in the background. The default is true.
func Renew(renew bool) Option { return func(o *lockOptions) { o.spec.Renew = &renew } }

// MaxHold sets the longest time for which the lease is renewed. [Lease.Touch] restarts it. The default is unlimited.
func MaxHold(limit time.Duration) Option {
	return func(o *lockOptions) { o.spec.MaxHold = seconds(limit) }
}

// MinHold sets the shortest time for which the lock stays held, at most the ttl. An earlier release returns at
// once, and the store frees the lock when this time has passed.
func MinHold(duration time.Duration) Option {
	return func(o *lockOptions) { o.spec.MinHold = seconds(duration) }
}

// MaxQueue makes an acquire fail with [ErrQueueFull] if the lock already has this many waiters.
func MaxQueue(waiters int) Option { return func(o *lockOptions) { o.spec.MaxQueue = &waiters } }

// OwnedBy sets the identity for reentrancy and deadlock detection.
func OwnedBy(owner Owner) Option { return func(o *lockOptions) { o.owner = owner } }

// Priority serves waiters with a higher value first. The default is 0.
func Priority(priority int) Option { return func(o *lockOptions) { o.spec.Priority = &priority } }

// DeadlockPriority decides which wait of a deadlock fails: that with the lowest value. The default is the [Priority].
func DeadlockPriority(priority int) Option {
	return func(o *lockOptions) { o.spec.DeadlockPriority = &priority }
}

// Fair sets whether waiters are served in arrival order across processes. The default is true.
//
// Otherwise the lock is handed between up to 1,024 waiters of this process for up to 50 ms, without contacting
// the store. That requires an exclusive lock without an owner.
func Fair(fair bool) Option { return func(o *lockOptions) { o.spec.Fair = &fair } }

// Note sets a text of at most 256 bytes that [Client.Inspect] shows.
func Note(note string) Option { return func(o *lockOptions) { o.spec.Note = note } }

// OutagePolicy is what an acquire does while the store is unavailable.
type OutagePolicy string

// The values of OutagePolicy.
const (
	// UnavailableWait retries until the wait expires. It is the default.
	UnavailableWait OutagePolicy = "wait"
	// UnavailableFail fails with [ErrStoreUnavailable], however long the wait is.
	UnavailableFail OutagePolicy = "fail"
	// UnavailableLocal grants a [Lease.Degraded] lease. Other processes can hold the lock at the same time.
	// It requires a single, fair, exclusive lock, and a client that has reached its store before.
	UnavailableLocal OutagePolicy = "local"
)

// OnUnavailable sets what an acquire does while the store is unavailable.
func OnUnavailable(policy OutagePolicy) Option {
	return func(o *lockOptions) { o.spec.OnUnavailable = string(policy) }
}
