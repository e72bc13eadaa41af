//go:build !linux

package admission

import "syscall"

// unacknowledged is available only on Linux.
func unacknowledged(syscall.RawConn) (bytes int, ok bool) { return 0, false }
