package leasehold

import "context"

// Semaphore has a number of permits that leases share.
//
// While it has holders or waiters, a request with another capacity fails with [ErrInvalidInput].
type Semaphore struct {
	lock     *Lock
	capacity int
}

// Semaphore returns a semaphore with the given number of permits. See [Client.Lock].
func (c *Client) Semaphore(name string, capacity int, options ...Option) *Semaphore {
	return &Semaphore{c.Lock(name, options...), capacity}
}

// Capacity returns the total number of permits.
func (s *Semaphore) Capacity() int { return s.capacity }

// Permits returns a lock on count permits, from 1 to the capacity. Requests are granted in arrival order, so
// one that does not fit blocks those behind it.
func (s *Semaphore) Permits(count int) *Lock {
	permits := *s.lock
	permits.spec.Permits, permits.spec.Capacity = &count, &s.capacity
	return &permits
}

// Resize changes the capacity, and returns the version of the change. It fails with [ErrInvalidInput] if the
// current capacity is not this semaphore's. After [ErrStoreUnavailable] it is safe to retry.
//
// Holders keep their permits, and waiters for more than the new capacity fail. Clients that still have the old
// capacity use the new one. The store forgets the old value after 12 to 24 hours without use.
func (s *Semaphore) Resize(ctx context.Context, capacity int) (version int64, err error) {
	return call(ctx, s.lock.handle, msgResize{Name: s.lock.name, NewCapacity: capacity, Capacity: &s.capacity})
}
