//go:build !unix

package machine

func dataLimit() int64 { return 0 }

// Files is how many files and sockets the process may have open; 0: no bound is known.
func Files() int64 { return 0 }
