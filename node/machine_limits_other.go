//go:build !unix

package node

func dataLimit() int64 { return 0 }

// machineFiles is how many files and sockets the process may have open; 0: no bound is known.
func machineFiles() int64 { return 0 }
