package admission

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// unacknowledged returns how many written bytes the client's machine has not acknowledged.
func unacknowledged(raw syscall.RawConn) (bytes int, ok bool) {
	if raw == nil {
		return 0, false
	}
	var failed error
	err := raw.Control(func(fd uintptr) { bytes, failed = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	return bytes, err == nil && failed == nil
}
