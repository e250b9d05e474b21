//go:build !linux && !leasehold_static

package native

var openCopy = openTemporaryCopy
