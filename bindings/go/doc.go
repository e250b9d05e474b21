// Package leasehold is a distributed lock with renewal and fencing tokens, on Redis, SQL databases, etcd,
// ZooKeeper, Kubernetes, S3 and DynamoDB. Its locks are shared with the leasehold clients of other languages.
//
//	client, err := leasehold.Connect("redis://localhost")
//	...
//	err = client.WithLock(ctx, "invoice:42", func(ctx context.Context, lease *leasehold.Lease) error {
//		token, err := lease.FencingToken()
//		if err != nil {
//			return err
//		}
//		return save(ctx, invoice, token)
//	})
//
// # Contexts
//
// A call that waits ends with its context, and then leaves nothing behind in the store. The context of
// the function under a lock is cancelled if the lease is lost, with the loss as its [context.Cause]. Pass that
// context on to the calls within the function: a closing client then lets them go on.
//
// # Errors
//
// Errors are of type [*Error], and match their [Code] with [errors.Is]. If a context has ended the call,
// they match its error too.
//
// # Exit
//
// Leases are renewed by a native thread, which the garbage collector does not stop. They are never released by
// the garbage collector, or at exit. Call [Client.Close], or they expire after their ttl.
//
// All types are safe for concurrent use.
package leasehold
