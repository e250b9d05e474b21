package leasehold

import (
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"leasehold/internal/native"
)

// Service is the registry of a service's instances. An instance is listed until its lease ends.
type Service struct {
	handle *native.Handle
	name   string
}

// Instance describes an instance to register. The zero value of a field stands for its default.
type Instance struct {
	// ID is unique among the live instances, and has no slash. The default is random.
	ID string
	// Metadata is what the instance publishes, such as its address. All instances together have at most 64 KiB.
	Metadata map[string]string
	// TTL is how long an instance that has crashed stays listed. The default is 30 s.
	TTL time.Duration
}

// Registration is the lease of an instance. Releasing it deregisters the instance.
type Registration struct{ *Lease }

// Service returns the registry of a service, without contacting the store.
func (c *Client) Service(name string) *Service { return &Service{c.handle, name} }

// Register registers an instance, and waits if another has the same id. A registration that is lost is not
// restored. Release it on every path, or use [Service.With].
func (s *Service) Register(ctx context.Context, instance Instance) (*Registration, error) {
	ctx, wait := boundWait(ctx, nil)
	lease, err := acquire(ctx, s.handle, msgServiceRegister{
		Name: s.name, ID: instance.ID, Metadata: metadataInput(instance.Metadata),
		TTL: optionalSeconds(instance.TTL), Wait: wait,
	})
	if err != nil {
		return nil, forLock(s.name, err)
	}
	return &Registration{lease}, nil
}

// With registers an instance, calls fn, and deregisters. A loss is handled as in [Lock.With].
func (s *Service) With(ctx context.Context, instance Instance, fn func(context.Context, *Registration) error) error {
	registration, err := s.Register(ctx, instance)
	if err != nil {
		return err
	}
	return registration.run(ctx, func(ctx context.Context) error { return fn(ctx, registration) })
}

// Instances returns the live instances, sorted by id.
func (s *Service) Instances(ctx context.Context) ([]ServiceInstance, error) {
	return call(ctx, s.handle, msgServiceList{Name: s.name})
}

// Watch returns the live instances, and then the whole list again after each change. Rapid changes may be
// conflated. The sequence ends only with an error, such as that of ctx.
func (s *Service) Watch(ctx context.Context) iter.Seq2[[]ServiceInstance, error] {
	return watch(ctx, s.handle, msgServiceChanges{Name: s.name})
}

// ID returns the instance's id.
func (r *Registration) ID() string {
	id, _ := ask(context.Background(), r.Lease, msgServiceInstanceID{})
	return id
}

// SetMetadata replaces all metadata of the instance. It fails with [ErrLockLost] if the registration has ended.
func (r *Registration) SetMetadata(ctx context.Context, metadata map[string]string) error {
	return send(ctx, r.Lease, msgServiceSetMetadata{Metadata: metadataInput(metadata)})
}

// Get returns the value of a key of the metadata, or "".
func (i ServiceInstance) Get(key string) string {
	for _, entry := range i.Metadata {
		if entry.Key == key {
			return entry.Value
		}
	}
	return ""
}

func metadataInput(metadata map[string]string) (entries []serviceMetadataInput) {
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		entries = append(entries, serviceMetadataInput{Key: key, Value: metadata[key]})
	}
	return entries
}
