package leasehold

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"leasehold/internal/native"
)

// Client is a connection to one store. Share it, because its goroutines then share connections.
type Client struct{ admin }

// Config has the settings of a client. The zero value of each field stands for its default.
type Config struct {
	// Credentials supplies the user and the password of each new connection to Redis or a SQL database.
	Credentials CredentialsProvider
	// Retry sets the delays between retries, and the circuit breaker.
	Retry RetryPolicy
	// Metrics sets the groups and labels of the metrics, and the periodic report.
	Metrics MetricsConfig
	// DeadlockSearchDepth is the longest chain of waits that deadlock detection follows, from 1 to 10,000.
	// The default is 64. Clients that wait for each other should have the same.
	DeadlockSearchDepth int
	// AuditFile is a file to which each force release and release request is appended as JSON. If the entry
	// cannot be written, the action fails.
	AuditFile string
}

// RetryPolicy sets how a client retries failed requests, and when its circuit breaker opens.
type RetryPolicy struct {
	// InitialDelay is the delay before the first retry, which then doubles. The default is 50 ms.
	InitialDelay time.Duration
	// MaxDelay is the longest delay between retries. The default is 500 ms.
	MaxDelay time.Duration
	// BreakerThreshold is the number of probe intervals without a response that opens the breaker. The default is 3.
	BreakerThreshold int
	// ProbeInterval is how often a store that has stopped responding is pinged. The default is 1 s.
	ProbeInterval time.Duration
}

// MetricsConfig has the settings of a client's metrics and statistics.
type MetricsConfig struct {
	// Groups has up to 50 prefixes, or patterns with "*". The first that matches a lock's name is its label
	// "group". By default, that is the name up to and including its first colon.
	Groups []string
	// Labels are added to every series.
	Labels map[string]string
	// ReportInterval is how often the statistics are logged. The default is never.
	ReportInterval time.Duration
	// Disabled turns metrics and statistics off.
	Disabled bool
}

// Connect returns a client of the store at a URL such as redis://host, postgres://user@host/database or
// memory://. It connects at the first request; [Client.Ping] checks the store earlier.
//
// An empty URL is an error, so that an unset variable selects no store. See [ConnectDefault].
func Connect(url string) (*Client, error) { return Config{}.Connect(url) }

// Connect is like the function [Connect], with these settings.
func (c Config) Connect(url string) (*Client, error) {
	connect := msgConnect{URL: url, Client: c.spec()}
	if c.Credentials != nil {
		handle, err := openWithCredentials(connect, c.Credentials)
		return newClient(handle, err)
	}
	return newClient(openRoot(connect))
}

func newClient(handle *native.Handle, err error) (*Client, error) {
	if err != nil {
		return nil, err
	}
	return &Client{admin{handle}}, nil
}

func (c Config) spec() clientSpec {
	spec := clientSpec{Language: "go", AuditFile: c.AuditFile, DeadlockSearchDepth: optional(c.DeadlockSearchDepth)}
	spec.Retry = optional(retrySpec{
		InitialDelay:     optionalSeconds(c.Retry.InitialDelay),
		MaxDelay:         optionalSeconds(c.Retry.MaxDelay),
		BreakerThreshold: optional(c.Retry.BreakerThreshold),
		ProbeInterval:    optionalSeconds(c.Retry.ProbeInterval),
	})
	if m := c.Metrics; m.Disabled || m.ReportInterval != 0 || len(m.Groups)+len(m.Labels) > 0 {
		enabled := !m.Disabled
		spec.Metrics = &metricsSpec{Enabled: &enabled, Groups: m.Groups, ReportInterval: optionalSeconds(m.ReportInterval)}
		for _, name := range slices.Sorted(maps.Keys(m.Labels)) {
			spec.Metrics.Labels = append(spec.Metrics.Labels, labelSpec{Name: name, Value: m.Labels[name]})
		}
	}
	return spec
}

// ConnectDefault returns a client of the store at LEASEHOLD_URL. Without that variable, the store is the user's
// SQLite file, which excludes no other host.
func ConnectDefault() (*Client, error) { return Config{}.ConnectDefault() }

// ConnectDefault is like the function [ConnectDefault], with these settings.
func (c Config) ConnectDefault() (*Client, error) {
	handle, err := root()
	if err != nil {
		return nil, err
	}
	url, err := local(handle, msgDefaultURL{})
	if err != nil {
		return nil, err
	}
	return c.Connect(url)
}

// URL returns the store's URL without credentials, or "test://" for a test store.
func (c *Client) URL() string { return cmp.Or(infallible(c.handle, msgClientURL{}), "test://") }

// Ping checks that the store responds.
func (c *Client) Ping(ctx context.Context) error { return command(ctx, c.handle, msgPing{}) }

// Resume takes over the lease that [Lease.Detach] has turned into a ticket, with the same fencing token. It
// fails with [ErrLockLost] if the ticket was used or has expired.
func (c *Client) Resume(ctx context.Context, ticket string) (*Lease, error) {
	return acquire(ctx, c.handle, msgResume{Ticket: ticket})
}

// WithResumed resumes a ticket, calls fn, and releases the lease, like [Lock.With].
func (c *Client) WithResumed(ctx context.Context, ticket string, fn func(context.Context, *Lease) error) error {
	lease, err := c.Resume(ctx, ticket)
	if err != nil {
		return err
	}
	return lease.run(ctx, func(ctx context.Context) error { return fn(ctx, lease) })
}

// List returns up to limit locks that are held or waited for, in name order. Their names start with prefix,
// and follow after, which is the last name of the previous page or "".
func (c *Client) List(ctx context.Context, prefix, after string, limit int) ([]LockInfo, error) {
	return call(ctx, c.handle, msgListLocks{Prefix: prefix, After: after, Limit: limit})
}

// DeadlockStats returns the counters of this client's deadlock detection.
func (c *Client) DeadlockStats() (DeadlockStats, error) {
	return local(c.handle, msgGetDeadlockStats{})
}
