package cli

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// An existing stream may hold messages, so the advice in this file never suggests deleting it.

// changedBy holds the advice for each stream argument that stream retention can't change.
var changedBy = map[string]string{
	"initial-cluster-size":          "millrace replica add STREAM NODE    one more replica",
	"queue-leader-locator":          "millrace replica transfer STREAM NODE    have another node lead it",
	"stream-max-segment-size-bytes": "--segment-bytes as it was: it is fixed when a stream is created",
	"stream-initial-offset":         "--initial-offset as it was: it is fixed when a stream is created",
	"stream-filter-size-bytes":      "--filter-size as it was: it is fixed when a stream is created",
}

// differs adds advice to a refused create: how to give the existing stream the requested arguments.
func (q *vhostCall) differs(ctx context.Context, refused error, name string, asked map[string]string, flags *pflag.FlagSet) error {
	var there admin.Stream
	if err := q.Call(ctx, "GET", remote.StreamPath(q.vhost, name), nil, &there); err != nil {
		return refused // the differences are unknown
	}
	stream := command.InVHost(name, q.vhost)
	limits := ""
	var others []string
	for _, d := range admin.Differences(there.Arguments, asked) {
		if source := there.Sources[d.Argument]; source.Policy != "" || source.Kafka {
			continue // a policy or a Kafka config hides the declared limit, which may well be the same
		}
		switch d.Argument {
		case "max-age":
			limits += " --set max-age=" + cmp.Or(flags.Lookup("max-age").Value.String(), "none")
		case "max-length-bytes":
			limits += " --set max-bytes=" + cmp.Or(flags.Lookup("max-bytes").Value.String(), "none")
		default:
			others = append(others, strings.Replace(changedBy[d.Argument], "STREAM", stream, 1))
		}
	}
	p := *terminal.Explain(refused)
	p.Try = nil
	if limits != "" {
		set := "millrace stream retention " + stream + limits
		p.Suggest(set+" --dry-run    what would be deleted", set+"    change it")
	}
	return p.Suggest(others...)
}
