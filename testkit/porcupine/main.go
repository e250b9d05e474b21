// Command porcupine checks that the histories recorded by the fault tests are linearizable with
// respect to a mutex with increasing fencing tokens.
//
// Usage: porcupine FILE...
//
// If a check fails, it writes an HTML visualization next to the file and exits with status 1.
package main

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// checkTimeout limits the time spent on one history. A timeout counts as a failure.
const checkTimeout = 2 * time.Minute

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: porcupine FILE...")
		os.Exit(64)
	}
	failures := 0
	for _, path := range os.Args[1:] {
		if err := check(path); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", path, err)
			failures++
		}
	}
	if failures > 0 {
		os.Exit(1)
	}
}

func check(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	history, unknown, err := readHistory(f)
	if err != nil {
		return err
	}
	start := time.Now()
	result, info := porcupine.CheckOperationsVerbose(fencedMutex, history, checkTimeout)
	if result == porcupine.Ok {
		fmt.Printf("%s: %d operations on %d locks, %d of unknown outcome: linearizable (%.1f s)\n",
			path, len(history), len(fencedMutex.Partition(history)), unknown, time.Since(start).Seconds())
		return nil
	}
	report := strings.TrimSuffix(path, ".jsonl") + ".html"
	if err := porcupine.VisualizePath(fencedMutex, info, report); err != nil {
		report = err.Error()
	}
	if result == porcupine.Unknown {
		return fmt.Errorf("the check timed out after %v: see %s", checkTimeout, report)
	}
	return fmt.Errorf("NOT linearizable: see %s", report)
}
