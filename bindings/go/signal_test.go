//go:build linux

package leasehold_test

import (
	"context"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"runtime/pprof"
	"strconv"
	"syscall"
	"testing"
	"time"

	"leasehold"
)

// Go's handlers also run on the library's threads, whose system calls they interrupt.
func TestLeaseSurvivesSignalsAndProfiling(t *testing.T) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	if pprof.StartCPUProfile(io.Discard) == nil {
		defer pprof.StopCPUProfile()
	}
	const ttl = 3 * time.Second
	err := connect(t, redisURL(t)).WithLock(t.Context(), "a", func(context.Context, *leasehold.Lease) error {
		for start := time.Now(); time.Since(start) < ttl+time.Second; <-signals {
			for _, thread := range must(os.ReadDir("/proc/self/task")) {
				_ = syscall.Tgkill(os.Getpid(), must(strconv.Atoi(thread.Name())), syscall.SIGUSR1)
			}
			runtime.GC()
			expect(t, exec.Command("sleep", "0.02").Run(), nil)
		}
		return nil
	}, leasehold.TTL(ttl))
	expect(t, err, nil)
}
