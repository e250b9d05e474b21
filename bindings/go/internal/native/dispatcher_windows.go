package native

// watchQueue uses a thread, because the queue has no descriptor on Windows.
func watchQueue() error {
	go blockOnQueue()
	return nil
}
