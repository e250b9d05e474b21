package main

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// input is one client operation.
type input struct {
	op    string
	lock  string
	token uint64
	// known is true if the client saw the operation complete, which bounds when it took effect.
	known bool
}

// state holds a lock's current fencing token (0 if it is free) and the last token issued.
type state struct {
	holder, lastToken uint64
}

// fencedMutex models a mutex whose leases can expire. Every grant has a greater fencing token than
// all earlier grants. Failed and indeterminate acquires are omitted, because at most they create a
// lease that no client uses and that later expires.
var fencedMutex = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		var order []string
		byLock := map[string][]porcupine.Operation{}
		for _, operation := range history {
			lock := operation.Input.(input).lock
			if _, seen := byLock[lock]; !seen {
				order = append(order, lock)
			}
			byLock[lock] = append(byLock[lock], operation)
		}
		var parts [][]porcupine.Operation
		for _, lock := range order {
			parts = append(parts, byLock[lock])
		}
		return parts
	},
	Init: func() any { return state{} },
	Step: func(before, in, _ any) (bool, any) {
		current, event := before.(state), in.(input)
		switch event.op {
		case "acquire":
			if current.holder != 0 || event.token <= current.lastToken {
				return false, current
			}
			return true, state{holder: event.token, lastToken: event.token}
		case "held":
			return current.holder == event.token, current
		case "release", "lost":
			if current.holder == event.token {
				return true, state{lastToken: current.lastToken}
			}
			return !event.known, current
		}
		return false, current
	},
	DescribeOperation: func(in, _ any) string {
		event := in.(input)
		if event.known {
			return fmt.Sprintf("%s %d", event.op, event.token)
		}
		return fmt.Sprintf("%s %d?", event.op, event.token)
	},
	DescribeState: func(current any) string {
		return fmt.Sprintf("holder %d", current.(state).holder)
	},
}
