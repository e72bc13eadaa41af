package remote

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/exit"
	"github.com/millrace/millrace/cmd/millrace/terminal"
)

// If a node accepts connections but does not answer, the command says so. It does not suggest
// starting another node.
func TestCall_silence(t *testing.T) {
	l, err := net.Listen("tcp", "localhost:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a := API{Terminal: &terminal.Terminal{Getenv: func(string) string { return "" }}, Addr: "http://" + l.Addr().String(), Timeout: 100 * time.Millisecond}
	p := exit.Explain(a.Call(context.Background(), "GET", "/api/v1/streams", nil, nil))
	if p.Code != exit.Unreachable || p.Why != timeoutReason {
		t.Errorf("a silent port gives code %d because %q, want %d because %q", p.Code, p.Why, exit.Unreachable, timeoutReason)
	}
	if try := strings.Join(p.Try, "\n"); strings.Contains(try, "millrace dev") || !strings.Contains(try, "--timeout") {
		t.Errorf("a silent port suggests %q", try)
	}
}
