//go:build !linux

package replication

import "time"

// suspended returns 0 on systems that do not report it. Messages then expire later by the
// length of the suspension.
func suspended() time.Duration { return 0 }
