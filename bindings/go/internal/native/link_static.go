//go:build leasehold_static

package native

/*
#include <stdint.h>
#include <string.h>

// Each function takes up to nine words, and ignores those that it does not have.
typedef uintptr_t word;
typedef word (*function)(word, word, word, word, word, word, word, word, word);

#define FUNCTIONS(F) \
	F(abi_version) F(version) F(buffer_free) F(handle_new) F(handle_free) \
	F(handle_open) F(handle_start) F(handle_acquire) F(handle_lock) F(handle_try_lock) \
	F(handle_subscribe) F(handle_join) F(handle_under) F(operation_free) F(operation_notify) \
	F(operation_take_response) F(operation_take_lease) F(operation_take_status) F(operation_cancel) F(lease_free) \
	F(lease_release) F(lease_handle) F(lease_part) F(lease_name) F(lease_fencing_token) \
	F(lease_is_held) F(lease_any_held) F(lease_remaining_ns) F(lease_lost_reason) F(lease_notify_lost) \
	F(lease_set_scoped) F(subscription_free) F(subscription_ready) F(subscription_try_next) F(queue_new) \
	F(queue_descriptor) F(queue_wait) F(queue_drain)
#define DECLARE(name) word leasehold_##name(word, word, word, word, word, word, word, word, word);
#define MATCH(name) if (strcmp(wanted, "leasehold_" #name) == 0) return (word)leasehold_##name;

FUNCTIONS(DECLARE)

static word find(const char *wanted) {
	FUNCTIONS(MATCH)
	return 0;
}

static word invoke(word address, const word *a) {
	return ((function)address)(a[0], a[1], a[2], a[3], a[4], a[5], a[6], a[7], a[8]);
}
*/
import "C"

import (
	"unsafe"

	_ "leasehold/lib" // It has the options of the linker.
)

func openLibrary() (find func(name string) uintptr, err error) {
	return func(name string) uintptr {
		return uintptr(C.find((*C.char)(unsafe.Pointer(unsafe.StringData(name + "\x00")))))
	}, nil
}

func invoke(function uintptr, args ...uintptr) uintptr {
	var words [9]uintptr
	copy(words[:], args)
	return uintptr(C.invoke(C.word(function), (*C.word)(unsafe.Pointer(&words[0]))))
}
