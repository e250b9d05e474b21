package native

import (
	"runtime"
	"time"
)

// Lease is a lease, or the leases of a multi-lock. Freeing it never releases a lock.
type Lease struct{ object }

func newLease(address uintptr) *Lease {
	if address == 0 {
		return nil
	}
	l := new(Lease)
	l.own(address, leaseFree)
	return l
}

func (l *Lease) get(function uintptr) uintptr {
	defer runtime.KeepAlive(l)
	return must(get(function, l.address))
}

// Release starts the release.
func (l *Lease) Release() Operation { return Operation{l.get(leaseRelease)} }

// Handle returns the handle for messages about the lease.
func (l *Lease) Handle() *Handle {
	handle, _ := newHandle(l.get(leaseHandle), nil)
	return handle
}

// Parts returns the leases of a multi-lock.
func (l *Lease) Parts() []*Lease {
	defer runtime.KeepAlive(l)
	var parts []*Lease
	for {
		part := newLease(must(get(leasePart, l.address, uintptr(len(parts)))))
		if part == nil {
			return parts
		}
		parts = append(parts, part)
	}
}

// Name returns the lock's name, or the names separated by commas.
func (l *Lease) Name() string {
	name, _ := takeBuffer(l.get(leaseName))
	return name.JSON
}

// FencingToken returns the fencing token.
func (l *Lease) FencingToken() (int64, error) {
	defer runtime.KeepAlive(l)
	token, err := get(leaseFencingToken, l.address)
	return int64(token), err
}

// IsHeld reports whether all leases are held.
func (l *Lease) IsHeld() bool { return l.get(leaseIsHeld) != 0 }

// AnyHeld reports whether at least one lease is held.
func (l *Lease) AnyHeld() bool { return l.get(leaseAnyHeld) != 0 }

// Remaining returns how long all leases stay valid without a renewal.
func (l *Lease) Remaining() time.Duration {
	return time.Duration(min(uint64(l.get(leaseRemainingNs)), 1<<63-1))
}

// LostReason returns why a lease was lost, or "" if none was.
func (l *Lease) LostReason() string {
	reason, _ := takeBuffer(l.get(leaseLostReason))
	return reason.JSON
}

// OnLoss calls listener, which must not block, when a lease is lost.
func (l *Lease) OnLoss(listener func()) (stop func()) {
	defer runtime.KeepAlive(l)
	id := listen(listener)
	must(0, call(leaseNotifyLost, l.address, queue, uintptr(id)))
	return func() { takeListener(id) }
}

// SetScoped declares that the work under the lease passes it to [Handle.Under].
func (l *Lease) SetScoped() {
	defer runtime.KeepAlive(l)
	must(0, call(leaseSetScoped, l.address))
}
