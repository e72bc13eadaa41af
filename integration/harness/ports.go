package harness

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/nettest"
)

// freePorts returns n free loopback addresses. It never returns the same one twice.
func freePorts(t testing.TB, n int) (addrs []string) {
	t.Helper()
	for range n {
		addrs = append(addrs, fmt.Sprint("localhost:", nettest.FreePort(t)))
	}
	return addrs
}
