package rig

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

// A Remedy follows what status says to do about a problem. A test in package admin demands one for
// each remedy that names a command.
type Remedy struct {
	admin.Problem
	// At is the node that is asked, and that takes the commands.
	At *harness.Node
	t  *testing.T
}

// AwaitProblem waits until a node reports a problem, or gives advice, of a kind.
func AwaitProblem(t *testing.T, at *harness.Node, kind string) *Remedy {
	t.Helper()
	r := &Remedy{Problem: admin.Problem{Kind: kind}, At: at, t: t}
	r.await(true)
	if r.Scope == admin.ScopeApplication { // it must hold up no restart
		WantCommand(t, at, "status", 0, "problems of applications")
	}
	return r
}

// Run runs a command that the remedy names. It must exit with 0 and print a text.
func (r *Remedy) Run(line, prints string) {
	r.t.Helper()
	r.Names(line)
	WantCommand(r.t, r.At, line, 0, prints)
}

// Names fails unless the remedy names the command of a line.
func (r *Remedy) Names(line string) {
	r.t.Helper()
	words := strings.Fields(line)
	if command := strings.Join(words[:min(2, len(words))], " "); !strings.Contains(r.Problem.Remedy, command) {
		r.t.Fatalf("the remedy of %s does not name %q: %s", r.Kind, command, r.Problem.Remedy)
	}
}

// Ends waits until the problem is gone.
func (r *Remedy) Ends() {
	r.t.Helper()
	r.await(false)
}

func (r *Remedy) await(wanted bool) {
	r.t.Helper()
	Retry(r.t, UsableWithin, func() error {
		var c admin.Cluster
		if err := r.At.Call("GET", "/api/v1/cluster", nil, &c); err != nil {
			return err
		}
		all := slices.Concat(c.ProblemDetails, c.Advice, c.Applications)
		at := slices.IndexFunc(all, func(p admin.Problem) bool { return p.Kind == r.Kind })
		if at >= 0 {
			r.Problem = all[at]
		}
		if at >= 0 != wanted {
			return fmt.Errorf("%s reports %s: %v, want %v; it reports %+v", r.At.Name, r.Kind, !wanted, wanted, all)
		}
		return nil
	})
}
