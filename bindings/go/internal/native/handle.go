package native

import (
	"runtime"
	"unsafe"
)

// Handle is a client, a latch or another receiver of messages.
type Handle struct{ object }

// LockCall describes the acquisition of a single lock.
type LockCall struct {
	Name, Owner, Wait string
	Options           *Handle
	TryOnly           bool
}

func newHandle(address uintptr, err error) (*Handle, error) {
	if err != nil {
		return nil, err
	}
	h := new(Handle)
	h.own(address, handleFree)
	return h, nil
}

// NewHandle returns a handle for the messages that need no client.
func NewHandle() (*Handle, error) { return newHandle(get(handleNew)) }

// Open sends a message that opens another handle.
func (h *Handle) Open(name, json string) (*Handle, error) {
	defer runtime.KeepAlive(h)
	return newHandle(get(handleOpen, h.address,
		uintptr(text(name)), uintptr(len(name)), uintptr(text(json)), uintptr(len(json))))
}

// Start starts a request.
func (h *Handle) Start(name string, message Payload) (Operation, error) {
	return h.send(handleStart, name, message)
}

// Acquire starts an acquisition.
func (h *Handle) Acquire(name string, message Payload) (Operation, error) {
	return h.send(handleAcquire, name, message)
}

func (h *Handle) send(function uintptr, name string, m Payload) (Operation, error) {
	defer runtime.KeepAlive(h)
	return newOperation(get(function, h.address,
		uintptr(text(name)), uintptr(len(name)), uintptr(text(m.JSON)), uintptr(len(m.JSON)),
		uintptr(unsafe.Pointer(unsafe.SliceData(m.Bytes))), uintptr(len(m.Bytes))))
}

// Lock starts the acquisition of a single lock.
func (h *Handle) Lock(c LockCall) (Operation, error) {
	defer runtime.KeepAlive(h)
	defer runtime.KeepAlive(c.Options)
	if c.TryOnly {
		return newOperation(get(handleTryLock, h.address, c.Options.address,
			uintptr(text(c.Name)), uintptr(len(c.Name)), uintptr(text(c.Owner)), uintptr(len(c.Owner))))
	}
	return newOperation(get(handleLock, h.address, c.Options.address,
		uintptr(text(c.Name)), uintptr(len(c.Name)), uintptr(text(c.Owner)), uintptr(len(c.Owner)),
		uintptr(text(c.Wait)), uintptr(len(c.Wait))))
}

// Subscribe sends a message that opens a stream of events.
func (h *Handle) Subscribe(name, json string) (*Subscription, error) {
	defer runtime.KeepAlive(h)
	address, err := get(handleSubscribe, h.address,
		uintptr(text(name)), uintptr(len(name)), uintptr(text(json)), uintptr(len(json)))
	if err != nil {
		return nil, err
	}
	s := new(Subscription)
	s.own(address, subscriptionFree)
	return s, nil
}

// Join returns a handle with the objects of both.
func (h *Handle) Join(other *Handle) *Handle {
	defer runtime.KeepAlive(h)
	defer runtime.KeepAlive(other)
	joined, _ := newHandle(must(get(handleJoin, h.address, other.address)), nil)
	return joined
}

// Under returns a handle for a caller that runs under the given leases.
func (h *Handle) Under(leases []*Lease) *Handle {
	defer runtime.KeepAlive(h)
	defer runtime.KeepAlive(leases)
	addresses := make([]uintptr, len(leases))
	for i, lease := range leases {
		addresses[i] = lease.address
	}
	address := must(get(handleUnder, h.address,
		uintptr(unsafe.Pointer(unsafe.SliceData(addresses))), uintptr(len(addresses))))
	under, _ := newHandle(address, nil)
	return under
}
