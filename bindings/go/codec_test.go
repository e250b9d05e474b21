package leasehold_test

import (
	"math/big"
	"testing"
	"time"

	"leasehold"
)

func store[V any](t *testing.T, value V) error {
	cache := must(leasehold.NewCache[V](connect(t, memoryURL()), "a", leasehold.CacheConfig{TTL: time.Hour}))
	return cache.Set(t.Context(), "k", value)
}

func TestValueThatJSONWouldChangeIsRejected(t *testing.T) {
	type payment struct {
		Account string
		cents   int
	}
	expectError(t, store(t, []*payment{{Account: "alice", cents: 500}}), leasehold.ErrInvalidInput)
	expectError(t, store(t, map[string]any{"id": 1<<53 + 1}), leasehold.ErrInvalidInput)
	expectError(t, store(t, map[string]int{"a\xff": 1}), leasehold.ErrInvalidInput)
}

func TestValueThatJSONPreservesIsStored(t *testing.T) {
	type base struct{ ID int64 }
	type order struct {
		base
		Placed time.Time
		Total  *big.Int
		Raw    []byte
		Extra  any
		memo   string `json:"-"`
	}
	expect(t, store(t, order{base{1<<53 + 1}, time.Now(), big.NewInt(1), []byte{0xff}, 1e300, "local"}), nil)
}
