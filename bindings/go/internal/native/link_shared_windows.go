//go:build !leasehold_static

package native

import "syscall"

func openFile(path string) (find func(name string) uintptr, err error) {
	library, err := syscall.LoadLibrary(path)
	return func(name string) uintptr {
		address, _ := syscall.GetProcAddress(library, name)
		return address
	}, err
}
