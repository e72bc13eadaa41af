package cli

import (
	"context"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// applicationProblems returns the problems of applications that have a wanted subject. They only add to a
// command's result, so it returns none if the node does not tell, as for a user who may not see the whole cluster.
func (a *apiCall) applicationProblems(ctx context.Context, wanted func(admin.Subject) bool) []admin.Problem {
	var status admin.Status
	if a.Call(ctx, "GET", "/api/v1/status", nil, &status) != nil {
		return nil
	}
	return slices.DeleteFunc(status.Applications, func(p admin.Problem) bool { return !slices.ContainsFunc(p.Subjects, wanted) })
}

// noteProblems follows a list of consumers or publishers with their problems.
func (a *apiCall) noteProblems(ctx context.Context, listed map[admin.Subject]bool) {
	if forPeople := a.format == "table" || a.format == "wide"; !forPeople || len(listed) == 0 {
		return
	}
	for _, p := range a.applicationProblems(ctx, func(s admin.Subject) bool { return listed[s] }) {
		_, _ = terminal.Fprintf(a.Terminal.Err, "%s: %s\n", p.Level, p.Text)
	}
}
