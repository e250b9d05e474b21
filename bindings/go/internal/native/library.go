// Package native wraps the C ABI of leasehold. It knows nothing about locks or messages.
//
// An object is freed when it becomes unreachable, except for an operation. Each method therefore keeps its
// receiver alive until the native call has returned.
package native

import (
	"bytes"
	"fmt"
	"runtime"
	"unsafe"
)

const abi = 1

// Failure is an error of the library, as JSON.
type Failure string

func (f Failure) Error() string { return string(f) }

// Payload is a message, a response or an event.
type Payload struct {
	JSON  string
	Bytes []byte
}

// Load loads the library, which must be of the given release. Call it once, before anything else.
func Load(release string) error {
	if unsafe.Sizeof(uintptr(0)) != 8 {
		return fmt.Errorf("%s is not a 64-bit platform", runtime.GOARCH)
	}
	find, err := openLibrary()
	if err != nil {
		return err
	}
	for name, address := range functions {
		if *address = find(name); *address == 0 {
			return fmt.Errorf("the native library has no function %s", name)
		}
	}
	if found := uint32(invoke(abiVersion)); found != abi {
		return fmt.Errorf("the native library has ABI version %d, but this package needs %d", found, abi)
	}
	if found := cString(invoke(version)); found != release {
		return fmt.Errorf("the native library is of release %s, but this package is of %s", found, release)
	}
	return startDispatcher()
}

// call calls a function that returns an error or null. The directive keeps the memory of the arguments
// in place and alive.
//
//go:uintptrescapes
func call(function uintptr, args ...uintptr) error {
	if failure, failed := takeBuffer(invoke(function, args...)); failed {
		return Failure(failure.JSON)
	}
	return nil
}

// get calls a function whose last argument is its result, which has at most 8 bytes.
//
//go:uintptrescapes
func get(function uintptr, args ...uintptr) (uintptr, error) {
	var result uintptr
	return getInto(uintptr(unsafe.Pointer(&result)), &result, function, args)
}

//go:uintptrescapes
func getInto(address uintptr, result *uintptr, function uintptr, args []uintptr) (uintptr, error) {
	err := call(function, append(args, address)...)
	return *result, err
}

// must is for the functions that fail only with a null pointer.
func must(result uintptr, err error) uintptr {
	if err != nil {
		panic("leasehold: " + err.Error())
	}
	return result
}

// buffer is the layout of LeaseholdBuffer.
type buffer struct {
	text     *byte
	textLen  int
	bytes    *byte
	bytesLen int
}

// takeBuffer copies and frees a buffer. It reports false for null.
func takeBuffer(address uintptr) (Payload, bool) {
	if address == 0 {
		return Payload{}, false
	}
	defer invoke(bufferFree, address)
	b := (*buffer)(pointer(address))
	payload := Payload{JSON: string(unsafe.Slice(b.text, b.textLen)), Bytes: []byte{}}
	if b.bytesLen > 0 {
		payload.Bytes = bytes.Clone(unsafe.Slice(b.bytes, b.bytesLen))
	}
	return payload, true
}

func cString(address uintptr) string {
	var text []byte
	for ; *(*byte)(pointer(address)) != 0; address++ {
		text = append(text, *(*byte)(pointer(address)))
	}
	return string(text)
}

// pointer converts an address of the library's memory, which the garbage collector does not manage.
func pointer(address uintptr) unsafe.Pointer {
	return *(*unsafe.Pointer)(unsafe.Pointer(&address))
}

func text(s string) unsafe.Pointer { return unsafe.Pointer(unsafe.StringData(s)) }

// object owns a native object.
type object struct {
	address uintptr
	cleanup runtime.Cleanup
	free    uintptr
}

func (o *object) own(address, free uintptr) {
	o.address, o.free = address, free
	o.cleanup = runtime.AddCleanup(o, func(address uintptr) { invoke(free, address) }, address)
}

// Free frees the object now. Nothing may use it concurrently.
func (o *object) Free() {
	o.cleanup.Stop()
	invoke(o.free, o.address)
	o.address = 0
}
