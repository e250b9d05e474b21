package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
)

// isLinearizable checks operations of the form "op token call return". A return time of "-" means
// that the outcome is unknown.
func isLinearizable(t *testing.T, operations ...string) bool {
	t.Helper()
	var lines []string
	for client, operation := range operations {
		var op, end string
		var token, call int
		if _, err := fmt.Sscan(operation, &op, &token, &call, &end); err != nil {
			t.Fatal(err)
		}
		outcome := "ok"
		if end == "-" {
			end, outcome = "null", "unknown"
		}
		lines = append(lines, fmt.Sprintf(
			`{"client":%d,"lock":"a","op":%q,"outcome":%q,"token":%d,"call":%d,"return":%s}`,
			client, op, outcome, token, call, end))
	}
	history, _, err := readHistory(strings.NewReader(strings.Join(lines, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return porcupine.CheckOperations(fencedMutex, history)
}

func TestAcceptsValidHistories(t *testing.T) {
	for name, history := range map[string][]string{
		"sequential":           {"acquire 1 0 1", "held 1 2 3", "release 1 4 5", "acquire 2 6 7"},
		"hand-off":             {"acquire 1 0 1", "acquire 2 2 9", "release 1 4 6", "held 2 10 11"},
		"expired":              {"acquire 1 0 1", "held 1 2 3", "lost 1 3 -", "acquire 2 4 9"},
		"release reply lost":   {"acquire 1 0 1", "release 1 2 -", "acquire 2 3 9", "held 2 10 11"},
		"delayed release":      {"acquire 1 0 1", "acquire 2 2 20", "release 1 3 -", "held 1 4 5"},
		"check overlaps grant": {"acquire 1 0 1", "held 1 2 6", "lost 1 6 -", "acquire 2 1 9"},
		"paused and expired":   {"acquire 1 0 9", "lost 1 0 -", "acquire 2 4 6", "held 2 7 8"},
		"gap in tokens":        {"acquire 1 0 1", "release 1 2 3", "acquire 9 4 5"},
	} {
		if !isLinearizable(t, history...) {
			t.Errorf("%s: valid history was rejected", name)
		}
	}
}

func TestRejectsInvalidHistories(t *testing.T) {
	for name, history := range map[string][]string{
		"two holders":           {"acquire 1 0 1", "acquire 2 2 3"},
		"held after next grant": {"acquire 1 0 1", "lost 1 1 -", "acquire 2 2 3", "held 1 4 5"},
		"held after release":    {"acquire 1 0 1", "release 1 2 3", "held 1 4 5"},
		"grant before release":  {"acquire 1 0 1", "acquire 2 2 3", "release 1 4 5", "held 2 6 7"},
		"decreasing tokens":     {"acquire 2 0 1", "release 2 2 3", "acquire 1 4 5"},
		"duplicate token":       {"acquire 1 0 1", "release 1 2 3", "acquire 1 4 5"},
		"held without grant":    {"held 1 0 1"},
		"grant before loss":     {"acquire 1 0 1", "lost 1 5 -", "acquire 2 2 3", "held 2 6 7"},
		"stale release":         {"acquire 1 0 1", "release 1 2 3", "acquire 2 4 5", "release 1 6 7"},
	} {
		if isLinearizable(t, history...) {
			t.Errorf("%s: invalid history was accepted", name)
		}
	}
}

func TestRejectsMalformedInput(t *testing.T) {
	for _, text := range []string{
		"",
		"{",
		`{"client":1,"lock":"a","op":"acquire","outcome":"ok","call":0,"return":1}`,
		`{"client":1,"lock":"a","op":"steal","outcome":"ok","token":1,"call":0,"return":1}`,
		`{"client":1,"lock":"a","op":"held","outcome":"ok","token":1,"call":2,"return":1}`,
		`{"client":1,"op":"held","outcome":"ok","token":1,"call":2,"return":3}`,
	} {
		if _, _, err := readHistory(strings.NewReader(text)); err == nil {
			t.Errorf("%s: malformed input was accepted", text)
		}
	}
}
