package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/internal/wait"
)

// The nodes own the guards, and remote.API shows what they find. This file has the flags that accept a finding,
// and stands in for nodes before 0.7. Those have no guards, and would carry out a dry run that they don't know.

// addAccept gives a command --accept for a kind of finding that the nodes report.
func (l *apiCall) addAccept(cmd *cobra.Command, kind admin.FindingKind, alias, meaning string) {
	command.AddAccept(cmd, command.Override{Kind: kind, Meaning: meaning, Alias: alias, Given: l.Acceptance(kind)})
}

func (l *apiCall) addAcceptConnected(cmd *cobra.Command) {
	l.addAccept(cmd, admin.FindingConnected, "force", "it change the offset of a connected consumer")
}

// nodesGuard reports whether all nodes have the guards. One is not enough, because a load balancer may send
// the next request to another.
func (l *apiCall) nodesGuard(ctx context.Context) bool {
	if l.guarded == nil {
		c, err := l.cluster(ctx)
		l.guarded = new(err == nil && catalog.KnownBy(c.CommonVersion) >= catalog.Release07)
	}
	return *l.guarded
}

// showNotes prints a change's notes before a prompt, and leaves any refusal to the change itself. For older
// nodes it calls standIn, and sends no dry run.
func (l *apiCall) showNotes(ctx context.Context, method, address string, standIn func() []admin.Finding) {
	if l.nodesGuard(ctx) {
		_ = l.Call(ctx, method, withDryRun(address), dryRunBody, nil)
	} else {
		_ = l.Report(standIn()...)
	}
}

var dryRunBody = map[string]bool{"dry_run": true}

// withDryRun repeats dryRunBody in the query, because some gateways drop the body of a DELETE.
func withDryRun(address string) string {
	if strings.Contains(address, "?") {
		return address + "&dry_run=true"
	}
	return address + "?dry_run=true"
}

// guardOlder shows the findings of standIn, unless the nodes report them.
func (l *apiCall) guardOlder(ctx context.Context, standIn func() []admin.Finding) error {
	if l.nodesGuard(ctx) {
		return nil
	}
	return l.Report(standIn()...)
}

// guardConnected takes a nil super for a plain stream. It finds nothing if the look-up fails, so that a node
// that is down does not block the change.
func (q *vhostCall) guardConnected(ctx context.Context, stream string, super *admin.SuperStream, name string) error {
	streams := []admin.Stream{{Name: stream}}
	if super != nil {
		streams = partitionsOf(super)
	}
	find := func() (list []admin.Finding) {
		var all admin.Across[admin.Consumer]
		_ = q.Call(ctx, "GET", "/api/v1/consumers", nil, &all)
		for _, s := range streams {
			list = append(list, admin.ConnectedFindings(all.Items, q.vhost, s.Name, name)...)
		}
		if at := slices.IndexFunc(list, admin.Finding.Blocks); at >= 0 {
			return list[at : at+1]
		}
		return list
	}
	return q.guardOlder(ctx, func() []admin.Finding {
		list := find()
		if slices.ContainsFunc(list, admin.Finding.Blocks) && !q.Accepts(admin.FindingConnected) && wait.Sleep(ctx, admin.DisconnectWait) {
			return find()
		}
		return list
	})
}

// guardLastNode lets a single node be drained, whose operator knows that nobody takes over.
func (l *apiCall) guardLastNode(ctx context.Context, node string) error {
	return l.guardOlder(ctx, func() []admin.Finding {
		c, _ := l.cluster(ctx)
		serving := slices.DeleteFunc(slices.Clone(c.Members), func(m admin.Member) bool { return m.Draining || m.State != admin.StateOf(true) })
		if len(c.Members) > 1 && len(serving) == 1 && serving[0].Node == node {
			return []admin.Finding{admin.LastNodeFinding(node)}
		}
		return nil
	})
}

// guardResumeTag fails if a user has the tag resume, and the new tags lack it.
func (l *apiCall) guardResumeTag(ctx context.Context, name string, tags []string) error {
	if slices.Contains(tags, catalog.ResumeTag) || l.Accepts(admin.FindingResume) || l.nodesGuard(ctx) {
		return nil
	}
	var users []admin.User
	err := l.Call(ctx, "GET", "/api/v1/users", nil, &users)
	if slices.ContainsFunc(users, func(u admin.User) bool { return u.Name == name && slices.Contains(u.Tags, catalog.ResumeTag) }) {
		return l.Report(admin.ResumeFinding(name))
	}
	return err
}

// fileFindings says that a start may bring back a user or a permission.
func (l *apiCall) fileFindings(ctx context.Context, what string) func() []admin.Finding {
	return func() []admin.Finding {
		var status admin.Status
		_ = l.Call(ctx, "GET", "/api/v1/status", nil, &status)
		return admin.FileFindings(status.DefinitionsFile, what)
	}
}
