//go:build !leasehold_static

package native

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// memoryFile stays open. The dynamic linker knows a library by its path, which would otherwise be reused.
var memoryFile *os.File

// openCopy loads the library from memory, which needs no writable directory.
func openCopy(library io.Reader) (find func(name string) uintptr, err error) {
	descriptor, err := unix.MemfdCreate("leasehold", unix.MFD_CLOEXEC)
	if err != nil {
		return openTemporaryCopy(library)
	}
	memoryFile = os.NewFile(uintptr(descriptor), "leasehold")
	if _, err := io.Copy(memoryFile, library); err != nil {
		return nil, err
	}
	return openFile(fmt.Sprintf("/proc/self/fd/%d", descriptor))
}
