package leasehold

import (
	"time"

	"leasehold/internal/native"
)

// Batcher sends the acquires of concurrent goroutines as one request, which saves round trips at a high rate.
//
// If a lock is busy, its caller then waits in the lock's queue. A lock that has an owner or is not fair is
// acquired without batching.
type Batcher struct{ handle *native.Handle }

// Batcher returns a batcher, which needs no closing. A batch has up to size requests, from 1 to 1,000, and is
// sent at most flushInterval after its first. Zero stands for the defaults, which are 100 and 2 ms.
func (c *Client) Batcher(size int, flushInterval time.Duration) (*Batcher, error) {
	handle, err := open(c.handle, msgOpenBatcher{Size: optional(size), FlushInterval: optionalSeconds(flushInterval)})
	if err != nil {
		return nil, err
	}
	return &Batcher{handle}, nil
}

// Lock returns an exclusive lock whose acquires are batched. See [Client.Lock].
func (b *Batcher) Lock(name string, options ...Option) *Lock {
	return &Lock{handle: b.handle, name: name, lockOptions: applyOptions(options)}
}
