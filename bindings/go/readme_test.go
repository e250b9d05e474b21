package leasehold_test

import (
	"os"
	"strings"
	"testing"
)

func TestReadmesShowTheExampleThatIsRun(t *testing.T) {
	read := func(path string) string { return strings.ReplaceAll(string(must(os.ReadFile(path))), "\t", "") }
	for _, page := range []string{"README.md", "../../README.md"} {
		_, rest, found := strings.Cut(read(page), "```go\n")
		code, _, _ := strings.Cut(rest, "```")
		if !found || !strings.Contains(read("../../examples/first.go"), code) {
			t.Errorf("the example in %s is not from examples/first.go", page)
		}
	}
}
