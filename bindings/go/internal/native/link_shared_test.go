//go:build unix && !leasehold_static

package native

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// On Windows, each process leaves its copy of the library behind.
func TestLoadingRemovesOnlyOldCopies(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	files := []struct {
		name  string
		age   time.Duration
		stays bool
	}{
		{"leasehold-go-1.dll", time.Hour, false},
		{"leasehold-go-2.dll", 0, true},
		{"other.dll", time.Hour, true},
	}
	for _, file := range files {
		path := filepath.Join(os.TempDir(), file.name)
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(-file.age)); err != nil {
			t.Fatal(err)
		}
	}
	_, _ = openTemporaryCopy(strings.NewReader("not a library"))
	for _, file := range files {
		if _, err := os.Stat(filepath.Join(os.TempDir(), file.name)); (err == nil) != file.stays {
			t.Errorf("%s: expected to stay: %v; found: %v", file.name, file.stays, err)
		}
	}
}
