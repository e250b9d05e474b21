package leasehold

// RWLock is a lock that many readers or one writer can hold.
//
// Neither side starves. A new reader queues behind a waiting writer, and waiting readers are granted together.
type RWLock struct{ write *Lock }

// RWLock returns a read-write lock. See [Client.Lock].
func (c *Client) RWLock(name string, options ...Option) *RWLock {
	return &RWLock{c.Lock(name, options...)}
}

// Write returns the write lock, which is the same as an exclusive lock with this name.
func (l *RWLock) Write() *Lock { return l.write }

// Read returns the read lock.
func (l *RWLock) Read() *Lock {
	read := *l.write
	read.spec.Shared = optional(true)
	return &read
}
