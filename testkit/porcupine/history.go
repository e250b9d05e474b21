package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/anishathalye/porcupine"
)

// record is one operation, as written by testkit/src/history.
type record struct {
	Client  *int    `json:"client"`
	Lock    *string `json:"lock"`
	Op      string  `json:"op"`
	Outcome string  `json:"outcome"`
	Token   uint64  `json:"token"`
	Call    *int64  `json:"call"`
	// Return is nil if the operation may take effect at any time after the call.
	Return *int64 `json:"return"`
}

// readHistory parses JSON lines. It also counts the operations whose outcome is unknown.
func readHistory(r io.Reader) (history []porcupine.Operation, unknown int, err error) {
	lines := bufio.NewScanner(r)
	for number := 1; lines.Scan(); number++ {
		var rec record
		if err := json.Unmarshal(lines.Bytes(), &rec); err != nil {
			return nil, 0, fmt.Errorf("line %d: %w", number, err)
		}
		if rec.Client == nil || rec.Lock == nil || rec.Call == nil {
			return nil, 0, fmt.Errorf("line %d: client, lock or call is missing", number)
		}
		if rec.Outcome == "unknown" {
			unknown++
		}
		if rec.Op == "acquire" && rec.Outcome != "ok" {
			// No client received this lease, so the model can ignore it.
			continue
		}
		switch rec.Op {
		case "acquire", "held", "release", "lost":
		default:
			return nil, 0, fmt.Errorf("line %d: unknown operation %q", number, rec.Op)
		}
		if rec.Token == 0 {
			return nil, 0, fmt.Errorf("line %d: the fencing token is missing", number)
		}
		end, known := int64(math.MaxInt64), rec.Return != nil
		if known {
			end = *rec.Return
		}
		if end < *rec.Call {
			return nil, 0, fmt.Errorf("line %d: the return time precedes the call time", number)
		}
		history = append(history, porcupine.Operation{
			ClientId: *rec.Client,
			Input:    input{op: rec.Op, lock: *rec.Lock, token: rec.Token, known: known},
			Call:     *rec.Call,
			Return:   end,
		})
	}
	if err := lines.Err(); err != nil {
		return nil, 0, err
	}
	if len(history) == 0 {
		return nil, 0, errors.New("the history is empty")
	}
	return history, unknown, nil
}
