//go:build !leasehold_static

// Package lib carries the native library. Only the package leasehold should import it.
package lib

import "embed"

// Files has the shared library, in the directory "shared".
//
//go:embed shared
var Files embed.FS
