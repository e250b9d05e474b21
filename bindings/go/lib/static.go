//go:build leasehold_static

// Package lib carries the native library. Only the package leasehold should import it.
package lib

/*
#cgo LDFLAGS: ${SRCDIR}/libleasehold_c.a
#cgo linux LDFLAGS: -lm -ldl -lpthread -Wl,--wrap=dlsym
#cgo darwin LDFLAGS: -framework CoreFoundation -framework Security -liconv

#ifdef __linux__
#include <string.h>
#include <sys/random.h>

// Rust's crate getrandom looks this function up by name. That fails in a static executable, which
// would then need /dev/urandom.
void *__real_dlsym(void *library, const char *name);
void *__wrap_dlsym(void *library, const char *name) {
	return library == NULL && strcmp(name, "getrandom") == 0 ? (void *)getrandom : __real_dlsym(library, name);
}
#endif
*/
import "C"

import "embed"

// Files is empty, because the library is linked.
var Files embed.FS
