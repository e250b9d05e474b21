package leasehold_test

import (
	"strings"
	"testing"
	"time"

	"leasehold"
)

func TestInvalidInputIsNamed(t *testing.T) {
	ctx, client := t.Context(), connect(t, memoryURL())
	errorOf := func(_ any, err error) error { return err }
	for want, err := range map[string]error{
		"URL":            errorOf(leasehold.Connect("")),
		"name":           errorOf(client.Lock("").Acquire(ctx)),
		"UTF-8":          errorOf(client.Lock("\xff").Acquire(ctx)),
		"valid UTF-8":    errorOf(client.AcquireAll(ctx, client.Lock("\xff"))),
		"note":           errorOf(client.Lock("a", leasehold.Note("\xff")).Acquire(ctx)),
		"ttl":            errorOf(client.Lock("a", leasehold.TTL(30)).Acquire(ctx)),
		"wait":           errorOf(client.Lock("a", leasehold.Wait(-time.Second)).Acquire(ctx)),
		"permits":        errorOf(client.Semaphore("a", 2).Permits(-1).Acquire(ctx)),
		"another client": errorOf(client.AcquireAll(ctx, connect(t, memoryURL()).Lock("a"))),
	} {
		expectError(t, err, leasehold.ErrInvalidInput)
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q does not name the %s", err, want)
		}
	}
}
