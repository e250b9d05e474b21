//go:build !leasehold_static

package native

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/ebitengine/purego"

	"leasehold/lib"
)

// openLibrary loads the file that LEASEHOLD_LIBRARY names, or else the embedded one.
func openLibrary() (find func(name string) uintptr, err error) {
	if path := os.Getenv("LEASEHOLD_LIBRARY"); path != "" {
		return openFile(path)
	}
	names, _ := fs.Glob(lib.Files, "shared/*leasehold_c.*")
	if len(names) == 0 {
		return nil, fmt.Errorf("this build has no native library: in a checkout, run `make build-go`")
	}
	embedded, err := lib.Files.Open(names[0])
	if err != nil {
		return nil, err
	}
	find, err = openCopy(embedded)
	if err != nil {
		return nil, fmt.Errorf("%w; if this system cannot load a shared library from memory or a temporary "+
			"file, name a copy in LEASEHOLD_LIBRARY, or build with the tag leasehold_static", err)
	}
	return find, nil
}

const copyPattern = "leasehold-go-*.dll"

func openTemporaryCopy(library io.Reader) (find func(name string) uintptr, err error) {
	removeOldCopies()
	file, err := os.CreateTemp("", copyPattern)
	if err != nil {
		return nil, err
	}
	// That fails on Windows, which keeps a loaded file.
	defer os.Remove(file.Name())
	_, err = io.Copy(file, library)
	if closeErr := file.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return nil, err
	}
	return openFile(file.Name())
}

// removeOldCopies removes what earlier processes have left behind. A recent copy may be about to be loaded.
func removeOldCopies() {
	names, _ := fs.Glob(os.DirFS(os.TempDir()), copyPattern)
	for _, name := range names {
		path := filepath.Join(os.TempDir(), name)
		if info, err := os.Lstat(path); err == nil && time.Since(info.ModTime()) > time.Minute {
			_ = os.Remove(path)
		}
	}
}

func invoke(function uintptr, args ...uintptr) uintptr {
	result, _, _ := purego.SyscallN(function, args...)
	return result
}
