//go:build unix

package native

import "os"

// queueFile is never closed, because the library owns the descriptor. It is here so that it is never collected.
var queueFile *os.File

// watchQueue waits for the queue in Go's poller.
func watchQueue() error {
	queueFile = os.NewFile(must(get(queueDescriptor, queue)), "leasehold")
	connection, err := queueFile.SyscallConn()
	if err != nil {
		return err
	}
	go func() {
		_ = connection.Read(func(uintptr) bool {
			Dispatch()
			return false
		})
		// The poller has refused the descriptor.
		blockOnQueue()
	}()
	return nil
}
