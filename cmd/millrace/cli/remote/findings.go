package remote

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// ErrNotAccepted means that a finding has refused a change.
var ErrNotAccepted = errors.New("finding not accepted")

// Acceptance returns the switch that lets the command's changes go on despite findings of a kind, and that
// hides its notes. Call it before the first request.
func (a *API) Acceptance(kind admin.FindingKind) *bool {
	if a.accepted[kind] == nil {
		a.accepted[kind] = new(bool)
	}
	return a.accepted[kind]
}

// Accepts reports whether a kind's Acceptance is on.
func (a *API) Accepts(kind admin.FindingKind) bool {
	return a.accepted[kind] != nil && *a.accepted[kind]
}

// withAccept asks the node to refuse a change for any finding that is not accepted.
func (a *API) withAccept(method, address string) string {
	if method == http.MethodGet || !strings.HasPrefix(address, "/api/v1/") {
		return address
	}
	var kinds []string
	for _, kind := range slices.Sorted(maps.Keys(a.accepted)) {
		if a.Accepts(kind) {
			kinds = append(kinds, string(kind))
		}
	}
	if strings.Contains(address, "?") {
		return address + "&accept=" + strings.Join(kinds, ",")
	}
	return address + "?accept=" + strings.Join(kinds, ",")
}

// Report treats findings as a node does: it fails if one blocks and is not accepted. It prints each of the
// others once, although a dry run and its change both have it.
func (a *API) Report(findings ...admin.Finding) error {
	var refusals []admin.Finding
	for _, f := range findings {
		switch accepted := a.Accepts(f.Kind); {
		case f.Blocks() && !accepted:
			refusals = append(refusals, f)
		case f.Severity == admin.Noted && accepted:
		default:
			if _, again := a.reported.LoadOrStore(f.Text, true); !again {
				_, _ = terminal.Fprintf(a.Terminal.Err, "note: %s\n", f.Text)
			}
		}
	}
	if refusals == nil {
		return nil
	}
	return notAccepted(refusals)
}

// notAccepted explains the findings that refuse a change.
func notAccepted(findings []admin.Finding) *terminal.Problem {
	p := &terminal.Problem{Code: terminal.Unsafe, Err: ErrNotAccepted}
	var texts []string
	for _, f := range findings {
		if f.Kind == admin.FindingConnected {
			p.Code = terminal.Conflict // scripts rely on this code
		}
		texts = append(texts, terminal.Sprintf("%s", f.Text))
		p.Suggest(terminal.Sprintf("%s", f.Remedy), terminal.Sprintf("%s    go on anyway", f.Accept))
	}
	p.What = strings.Join(texts, ";\n")
	return p
}
