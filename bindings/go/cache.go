package leasehold

import (
	"context"
	"errors"
	"runtime/debug"
	"time"

	"leasehold/internal/native"
)

// CacheConfig has the settings of a [Cache]. Only TTL is required.
type CacheConfig struct {
	// TTL is how long a value is fresh.
	TTL time.Duration
	// StaleWhileRevalidate is how long after that a value is served while it is reloaded.
	StaleWhileRevalidate time.Duration
	// AbsentTTL is how long [ErrAbsent] is cached. The default is TTL, and a negative value means not at all.
	AbsentTTL time.Duration
	// LocalCapacity is how many entries are kept in memory. The default is none.
	LocalCapacity int
	// LocalTTL is how long an entry stays in memory at most. The default is 5 s.
	LocalTTL time.Duration
	// LeaseTTL is the ttl of a loader's lease, after which a dead loader is replaced. The default is 30 s.
	LeaseTTL time.Duration
	// LoadTimeout is how long a loader or a writer may run. The default is unlimited.
	LoadTimeout time.Duration
	// Wait is how long to wait for another loader or writer. The default is unlimited.
	Wait time.Duration
	// FailOpen makes a read during an outage run its loader, instead of failing.
	FailOpen bool
	// Codec converts the values. The default is JSON.
	Codec Codec
}

// Cache is a cache that all clients of a store share. One caller loads a missing key while the others wait.
//
// An encoded value has at most 60 KiB. Reuse the cache, because it owns the entries in memory.
type Cache[V any] struct {
	handle *native.Handle
	name   string
	codec  Codec
}

// NewCache returns the cache with the given name.
func NewCache[V any](client *Client, name string, c CacheConfig) (*Cache[V], error) {
	m := msgCacheOpen{
		Name: name, TTL: seconds(c.TTL), StaleWhileRevalidate: optionalSeconds(c.StaleWhileRevalidate),
		AbsentTTL: optionalSeconds(c.AbsentTTL), LocalCapacity: optional(c.LocalCapacity),
		LocalTTL: optionalSeconds(c.LocalTTL), LeaseTTL: optionalSeconds(c.LeaseTTL),
		LoadTimeout: optionalSeconds(c.LoadTimeout), Wait: optionalSeconds(c.Wait), FailOpen: &c.FailOpen,
	}
	if c.AbsentTTL < 0 {
		m.AbsentTTL = seconds(0)
	}
	handle, err := open(client.handle, m)
	if err != nil {
		return nil, err
	}
	return &Cache[V]{handle, name, codecOrDefault(c.Codec)}, nil
}

// GetOrCompute returns the cached value, or else calls load and caches its result. [ErrAbsent] from load is
// cached too, and no other error is.
//
// A stale value is returned at once, and load refreshes it in another goroutine, whose error or panic is logged.
// A value that cannot be decoded is loaded again. The result is always what the codec has decoded.
// The loader runs under a lease, whose loss is handled as in [Lock.With].
func (c *Cache[V]) GetOrCompute(ctx context.Context, key string, load func(context.Context) (V, error)) (value V, err error) {
	entry, err := call(ctx, c.handle, msgCacheGet{Key: key})
	for err == nil {
		var begin msgCacheBeginLoad
		if entry != nil {
			value, err := c.decode(entry)
			if err == nil || entry.Value == nil {
				c.refreshIfStale(ctx, key, entry, load)
				return value, err
			}
			begin = msgCacheBeginLoad{Error: optional(describe(err)), Undecodable: entry.Value}
		}
		var lease *Lease
		if lease, entry, err = c.beginLoad(ctx, key, begin); lease != nil {
			return c.produce(ctx, lease, load)
		}
	}
	return value, err
}

// beginLoad returns the lease under which to load, or the entry that another caller has loaded.
func (c *Cache[V]) beginLoad(ctx context.Context, key string, begin msgCacheBeginLoad) (*Lease, *cacheEntry, error) {
	miss, err := open(c.handle, msgCacheOpenMiss{Key: key})
	if err != nil {
		return nil, nil, err
	}
	defer miss.Free()
	lease, err := acquire(ctx, miss, begin)
	if !errors.Is(err, ErrBusy) {
		return lease, nil, forLock(c.name, err)
	}
	entry, err := call(ctx, miss, msgCacheLoaded{})
	return nil, &entry, err
}

func (c *Cache[V]) refreshIfStale(ctx context.Context, key string, entry *cacheEntry, load func(context.Context) (V, error)) {
	if !entry.Stale {
		return
	}
	if lease, err := acquire(ctx, c.handle, msgCacheBeginRefresh{Key: key}); err == nil {
		go c.refresh(detached(ctx), lease, load)
	}
}

// refresh has no caller that could recover from a panic. The core logs an error.
func (c *Cache[V]) refresh(ctx context.Context, lease *Lease, load func(context.Context) (V, error)) {
	defer func() {
		if value := recover(); value != nil {
			logger().ErrorContext(ctx, "leasehold: a cache's loader panicked", "panic", value, "stack", string(debug.Stack()))
		}
	}()
	_, _ = c.produce(ctx, lease, load)
}

// WriteThrough removes the cached value, calls write to update the source, and caches and returns its result.
//
// Readers wait for the new value. If write fails, the key stays invalidated. An error of the store can occur
// after the source was updated.
func (c *Cache[V]) WriteThrough(ctx context.Context, key string, write func(context.Context) (V, error)) (value V, err error) {
	lease, err := acquire(ctx, c.handle, msgCacheBeginWrite{Key: key})
	if err != nil {
		return value, forLock(c.name, err)
	}
	return c.produce(ctx, lease, write)
}

// Get returns the cached value, even if it is stale, or a cached [ErrAbsent], or else [ErrNotFound]. It does
// not wait for a loader.
func (c *Cache[V]) Get(ctx context.Context, key string) (value V, err error) {
	entry, err := found(call(ctx, c.handle, msgCacheGet{Key: key}))
	if err != nil {
		return value, err
	}
	return c.decode(&entry)
}

// Set caches a value. A load in progress cannot overwrite it.
func (c *Cache[V]) Set(ctx context.Context, key string, value V) error {
	data, _, err := roundTrip(c.codec, value)
	if err != nil {
		return err
	}
	return command(ctx, c.handle, msgCacheSet{Key: key, Value: data})
}

// Invalidate removes a key's value. The result of a load in progress is not cached.
func (c *Cache[V]) Invalidate(ctx context.Context, key string) error {
	return command(ctx, c.handle, msgCacheInvalidate{Key: key})
}

func (c *Cache[V]) decode(entry *cacheEntry) (value V, err error) {
	if entry.Value == nil {
		return value, ErrAbsent
	}
	err = c.codec.Unmarshal(entry.Value, &value)
	return value, err
}

func (c *Cache[V]) produce(ctx context.Context, lease *Lease, fn func(context.Context) (V, error)) (V, error) {
	var decoded, none V
	var absence error
	err := lease.runAndReport(ctx, func(ctx context.Context) (encoder, error) {
		value, err := fn(ctx)
		// The error of a cancelled loader can wrap the context's cause, which may be about another key.
		if errors.Is(err, ErrAbsent) && ctx.Err() == nil {
			absence = err
			return noValue, nil
		}
		return func() (data []byte, err error) {
			data, decoded, err = roundTrip(c.codec, value)
			return data, err
		}, err
	})
	if err != nil {
		return none, err
	}
	return decoded, absence
}
