package leasehold

import (
	"context"
	"time"

	"leasehold/internal/native"
)

// TestStore is a store in memory with a virtual clock, for testing code that uses locks.
//
// Leases and their contexts reflect each call when it returns. Use it instead of testing/synctest, whose bubbles
// cannot contain the native library's threads.
type TestStore struct{ handle *native.Handle }

// NewTestStore returns an empty store.
func NewTestStore() (*TestStore, error) {
	handle, err := openRoot(msgOpenTestStore{})
	if err != nil {
		return nil, err
	}
	return &TestStore{handle}, nil
}

// Client returns a new client. The clients of one store contend with each other, like separate processes.
func (s *TestStore) Client() (*Client, error) {
	return newClient(open(s.handle, msgConnectTestStore{Client: Config{}.spec()}))
}

// Advance moves the clock forward. The renewals, expiries and timeouts in that time happen before it returns.
func (s *TestStore) Advance(by time.Duration) error {
	defer native.Dispatch()
	return command(context.Background(), s.handle, msgAdvance{Duration: seconds(by)})
}

// Lose makes all holders of a lock lose their leases now, and reports whether there was one.
func (s *TestStore) Lose(name string) (bool, error) {
	defer native.Dispatch()
	return local(s.handle, msgLose{Name: name})
}

// SetOutage starts or ends an outage, during which requests fail and leases are not renewed.
func (s *TestStore) SetOutage(outage bool) { infallible(s.handle, msgSetOutage{Outage: outage}) }
