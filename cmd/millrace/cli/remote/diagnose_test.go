package remote

import (
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
)

// These failures are made up, because a test can't rely on DNS or on the default ports.
func TestDiagnose(t *testing.T) {
	useUnitFolder(t)
	for _, c := range []struct {
		kind     portKind
		addr     string
		cause    error
		why, try string
	}{
		{streamKind, "localhost:5552", syscall.ECONNREFUSED, "default port", "millrace dev"},
		{httpKind, "http://localhost:7080", syscall.ECONNREFUSED, "default port", "millrace dev"},
		{streamKind, "n2.invalid:5552", syscall.ECONNREFUSED, "the node is down", "--addr HOST,HOST"},
		{httpKind, "http://n2.invalid:7080", syscall.EHOSTUNREACH, "firewall", "--addr HOST,HOST"},
		{streamKind, "n2.invalid:5552", &net.DNSError{}, "can't be resolved", "spelling"},
	} {
		p := c.kind.diagnose(c.addr, true, &net.OpError{Op: "dial", Err: c.cause})
		if !strings.Contains(p.Why, c.why) || !strings.Contains(p.Try[0], c.try) {
			t.Errorf("%s, %v: why %q, try %q", c.addr, c.cause, p.Why, p.Try)
		}
	}
}

func TestDiagnose_StoppedService(t *testing.T) {
	if err := os.WriteFile(useUnitFolder(t)+"/millrace.service", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p := httpKind.diagnose("http://localhost:7080", false, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED})
	if try := strings.Join(p.Try, "\n"); !strings.Contains(try, "systemctl start millrace") || strings.Contains(try, "millrace dev") {
		t.Errorf("try %q", try)
	}
}

func useUnitFolder(t *testing.T) string {
	before := unitFolders
	t.Cleanup(func() { unitFolders = before })
	unitFolders = []string{t.TempDir()}
	return unitFolders[0]
}
