//go:build unix && !leasehold_static

package native

import "github.com/ebitengine/purego"

func openFile(path string) (find func(name string) uintptr, err error) {
	library, err := purego.Dlopen(path, purego.RTLD_NOW|purego.RTLD_LOCAL)
	return func(name string) uintptr {
		address, _ := purego.Dlsym(library, name)
		return address
	}, err
}
