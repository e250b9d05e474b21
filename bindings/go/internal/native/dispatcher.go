package native

import (
	"encoding/binary"
	"slices"
	"sync"
)

// queue is the completion queue of the process. One goroutine drains it, so no caller blocks a thread.
var queue uintptr

var listeners = struct {
	sync.Mutex
	lastID uint64
	byID   map[uint64]func()
}{byID: map[uint64]func(){}}

func startDispatcher() (err error) {
	if queue, err = get(queueNew); err != nil {
		return err
	}
	return watchQueue()
}

var dispatching sync.Mutex

// Dispatch returns when the listeners of all that has finished so far have been called.
func Dispatch() {
	dispatching.Lock()
	defer dispatching.Unlock()
	ids, _ := takeBuffer(must(get(queueDrain, queue)))
	for id := range slices.Chunk(ids.Bytes, 8) {
		if listener := takeListener(binary.NativeEndian.Uint64(id)); listener != nil {
			listener()
		}
	}
}

// listen returns a new id, whose arrival in the queue calls listener.
func listen(listener func()) uint64 {
	listeners.Lock()
	defer listeners.Unlock()
	listeners.lastID++
	listeners.byID[listeners.lastID] = listener
	return listeners.lastID
}

func takeListener(id uint64) func() {
	listeners.Lock()
	defer listeners.Unlock()
	defer delete(listeners.byID, id)
	return listeners.byID[id]
}

func blockOnQueue() {
	const timeoutMillis = 60_000
	for {
		must(get(queueWait, queue, timeoutMillis))
		Dispatch()
	}
}
