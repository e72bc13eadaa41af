//go:build unix

package node

import "golang.org/x/sys/unix"

// dataLimit is how much writable memory the process may map; 0: no bound.
func dataLimit() int64 { return softLimit(unix.RLIMIT_DATA) }

// machineFiles is how many files and sockets the process may have open, after the soft limit
// was raised to the hard one; 0: no bound is known.
func machineFiles() int64 {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err == nil && l.Cur < l.Max {
		l.Cur = l.Max
		_ = unix.Setrlimit(unix.RLIMIT_NOFILE, &l) // where it fails, the soft limit counts
	}
	return softLimit(unix.RLIMIT_NOFILE)
}

func softLimit(resource int) int64 {
	var l unix.Rlimit
	if err := unix.Getrlimit(resource, &l); err != nil || uint64(l.Cur) >= unlimited {
		return 0
	}
	return int64(l.Cur)
}
