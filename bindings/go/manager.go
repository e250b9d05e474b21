package leasehold

import "context"

// Manager creates locks by name. One configuration sets each name's store, type and options, and
// docs/how-to/manager.md lists its keys. It connects to a store when that is first used.
type Manager struct{ admin }

// ParseManager returns a manager for a configuration in TOML.
func ParseManager(toml string) (*Manager, error) { return Config{}.ParseManager(toml) }

// LoadManager returns a manager for the TOML file at path.
func LoadManager(path string) (*Manager, error) { return Config{}.LoadManager(path) }

// ParseManager is like the function [ParseManager], with these settings. Credentials belong in the configuration.
func (c Config) ParseManager(toml string) (*Manager, error) {
	return c.openManager(configFormatToml, toml)
}

// LoadManager is like the function [LoadManager], with these settings. Credentials belong in the configuration.
func (c Config) LoadManager(path string) (*Manager, error) {
	return c.openManager(configFormatFile, path)
}

func (c Config) openManager(format configFormat, config string) (*Manager, error) {
	if c.Credentials != nil {
		return nil, &Error{Code: ErrUnsupported, Message: "a manager has no provider of credentials: use password_file"}
	}
	handle, err := openRoot(msgOpenManager{Format: format, Config: config, Client: c.spec()})
	if err != nil {
		return nil, err
	}
	return &Manager{admin{handle}}, nil
}

// Lock returns an exclusive lock, whose options override the configuration. It fails with [ErrInvalidInput] if the
// configuration has no store for the name, or gives it another type.
func (m *Manager) Lock(name string, options ...Option) (*Lock, error) {
	return m.resolve(name, lockTypeExclusive, options)
}

// RWLock returns a read-write lock. See [Manager.Lock].
func (m *Manager) RWLock(name string, options ...Option) (*RWLock, error) {
	lock, err := m.resolve(name, lockTypeRwlock, options)
	if err != nil {
		return nil, err
	}
	return &RWLock{lock}, nil
}

// Semaphore returns a semaphore with the configured capacity. See [Manager.Lock].
func (m *Manager) Semaphore(name string, options ...Option) (*Semaphore, error) {
	lock, err := m.resolve(name, lockTypeSemaphore, options)
	if err != nil {
		return nil, err
	}
	return &Semaphore{lock, infallible(lock.handle, msgManagedCapacity{})}, nil
}

func (m *Manager) resolve(name string, kind lockType, options []Option) (*Lock, error) {
	handle, err := open(m.handle, msgOpenManagedLock{Name: name, LockType: kind})
	if err != nil {
		return nil, err
	}
	return &Lock{handle: handle, name: name, lockOptions: applyOptions(options), isManaged: true}, nil
}

// List lists the locks of all stores, like [Client.List]. It omits names that the configuration routes elsewhere.
func (m *Manager) List(ctx context.Context, prefix, after string, limit int) ([]StoreLockInfo, error) {
	return call(ctx, m.handle, msgListManagedLocks{Prefix: prefix, After: after, Limit: limit})
}

// Revoke requests a release, and force-releases the leases that remain after the grace period. It fails with
// [ErrUnsupported] before it sends the request, if the configuration does not permit a force release.
func (m *Manager) Revoke(ctx context.Context, name string, r RequestRelease) (RequestReleaseResult, error) {
	return call(ctx, m.handle, msgRevoke{Request: r.spec(name)})
}

// Health checks all stores concurrently. A silent one fails after 5 s.
// It returns the results, including failures, in name order.
func (m *Manager) Health(ctx context.Context) ([]StoreHealth, error) {
	return call(ctx, m.handle, msgCheckHealth{})
}

// Usage returns this process's use of each lock that is in use through this manager, in name order.
func (m *Manager) Usage() []LockUsage { return infallible(m.handle, msgListUsage{}) }
