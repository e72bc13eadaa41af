//go:build !linux

package node

import "syscall"

// limitSegments does nothing here. Only Linux stalls on a window that is smaller than a
// segment.
func limitSegments(_, _ string, _ syscall.RawConn) error { return nil }

func unlimitSegments(int) {}
