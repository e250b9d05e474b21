package native

// Operation is a call in progress. Its one user must free it.
type Operation struct{ address uintptr }

func newOperation(address uintptr, err error) (Operation, error) { return Operation{address}, err }

// Free cancels the call if that is possible, and releases a lease that was never taken.
func (o Operation) Free() { invoke(operationFree, o.address) }

// Cancel is like Free, but also releases a lease that was taken.
func (o Operation) Cancel() { must(0, call(operationCancel, o.address)) }

// Done returns a channel that is closed when the call has finished. It must be called at most once, and
// stop must be called afterwards.
func (o Operation) Done() (done <-chan struct{}, stop func()) {
	finished := make(chan struct{})
	id := listen(func() { close(finished) })
	if must(get(operationNotify, o.address, queue, uintptr(id))) == 0 {
		close(finished)
	}
	return finished, func() { takeListener(id) }
}

// Response returns the result of a request.
func (o Operation) Response() (Payload, error) {
	address, err := get(operationTakeResponse, o.address)
	response, _ := takeBuffer(address)
	return response, err
}

// Lease returns the result of an acquisition, which is nil if the lock is busy.
func (o Operation) Lease() (*Lease, error) {
	address, err := get(operationTakeLease, o.address)
	return newLease(address), err
}

// Status returns the result of a release, as a LeaseholdReleaseStatus.
func (o Operation) Status() (int, error) {
	status, err := get(operationTakeStatus, o.address)
	return int(status), err
}
