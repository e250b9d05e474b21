package leasehold

// StallDispatcher blocks the goroutine that delivers the core's notifications, as a busy process does. It needs
// a lease that was lost.
func StallDispatcher(lost *Lease) (resume func()) {
	stalled := make(chan struct{})
	resumed := make(chan struct{})
	lost.native.OnLoss(func() {
		close(stalled)
		<-resumed
	})
	<-stalled
	return func() { close(resumed) }
}
