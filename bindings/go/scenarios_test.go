package leasehold_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestScenarios runs testkit/scenarios/*.json, which every language shares, on Redis. The package has no logic
// of its own for a store, so the other stores run only one group, except in a soak run.
func TestScenarios(t *testing.T) {
	paths := must(filepath.Glob("../../testkit/scenarios/*.json"))
	if len(paths) == 0 {
		t.Fatal("there are no scenarios")
	}
	for _, path := range paths {
		var file struct{ Scenarios []scenario }
		if err := json.Unmarshal(must(os.ReadFile(path)), &file); err != nil {
			t.Fatal(path, err)
		}
		group := strings.TrimSuffix(filepath.Base(path), ".json")
		for _, scenario := range file.Scenarios {
			for _, store := range scenario.stores(group) {
				t.Run(fmt.Sprintf("%s/%s/%s", store, group, scenario.Name), func(t *testing.T) {
					t.Parallel()
					newRunner(t, emptyStore(t, store), scenario.usesProxy()).run(scenario.Steps)
				})
			}
		}
	}
}

func emptyStore(t *testing.T, store string) string {
	switch store {
	case "memory":
		return memoryURL()
	case "sqlite":
		return "sqlite://" + filepath.Join(t.TempDir(), "locks.db")
	}
	return redisURL(t)
}

type scenario struct {
	Name  string
	Needs []string
	Steps []step
}

func (s scenario) stores(group string) []string {
	switch {
	case slices.Contains(s.Needs, "proxy") || group != "exclusion" && os.Getenv("LEASEHOLD_SOAK") == "":
		return []string{"redis"}
	case slices.Contains(s.Needs, "processes"):
		return []string{"redis", "sqlite"}
	}
	return []string{"redis", "sqlite", "memory"}
}

func (s scenario) usesProxy() bool {
	return slices.ContainsFunc(s.Steps, func(s step) bool { return s.Do == "partition" })
}

// step is defined in testkit/scenarios/schema.json.
type step struct {
	Do, Who, Lock, Note, Holder, URL, Algorithm, Cron, Function string
	Client, Capacity, Waiting                                   int
	Value                                                       *string
	Latch, Parties, Count, Permits, Priority, Owner             *int
	TTL, Wait, Min, Period                                      *millis
	Renew                                                       *bool
	Read, Batched                                               bool
	Locks, Order                                                []string
	Expect                                                      any

	MaxHold          *millis `json:"max_hold"`
	MinHold          *millis `json:"min_hold"`
	MaxQueue         *int    `json:"max_queue"`
	DeadlockPriority *int    `json:"deadlock_priority"`
	OnUnavailable    string  `json:"on_unavailable"`
}

type millis int64

func (m *millis) duration() time.Duration { return time.Duration(or(m, 0)) * time.Millisecond }

func or[T any](value *T, fallback T) T {
	if value == nil {
		return fallback
	}
	return *value
}

// expected returns the expected result as text. The items of a list are separated by commas.
func (s step) expected() string {
	list, isList := s.Expect.([]any)
	if !isList {
		return fmt.Sprint(s.Expect)
	}
	var items []string
	for _, item := range list {
		items = append(items, fmt.Sprint(item))
	}
	return strings.Join(items, ",")
}
