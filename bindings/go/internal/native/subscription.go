package native

import "runtime"

// Subscription is a stream of events.
type Subscription struct{ object }

// Ready starts to wait for an event. The response is whether there is one.
func (s *Subscription) Ready() Operation {
	defer runtime.KeepAlive(s)
	return Operation{must(get(subscriptionReady, s.address))}
}

// TryNext takes the event that Ready has found, unless another caller has taken it.
func (s *Subscription) TryNext() (Payload, bool) {
	defer runtime.KeepAlive(s)
	return takeBuffer(must(get(subscriptionTryNext, s.address)))
}
