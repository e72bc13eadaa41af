package cli

import (
	"cmp"
	"context"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// An existing stream may hold messages, so the advice in this file never suggests deleting it.

// fixedArguments holds the advice for each stream argument that no command changes.
var fixedArguments = map[string]string{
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
	var limits []any
	var others []string
	for _, d := range admin.Differences(there.Arguments, asked) {
		if source := there.Sources[d.Argument]; source.Policy != "" || source.Kafka {
			continue // a policy or a Kafka config hides the declared limit, which may well be the same
		}
		switch d.Argument {
		case "max-age":
			limits = append(limits, "--set", "max-age="+cmp.Or(flags.Lookup("max-age").Value.String(), "none"))
		case "max-length-bytes":
			limits = append(limits, "--set", "max-bytes="+cmp.Or(flags.Lookup("max-bytes").Value.String(), "none"))
		case "initial-cluster-size":
			others = append(others, shell.Millrace("replica add", name, "NODE").In(q.vhost).Explained("one more replica"))
		case "queue-leader-locator":
			others = append(others, shell.Millrace("replica transfer", name, "NODE").In(q.vhost).Explained("have another node lead it"))
		default:
			others = append(others, fixedArguments[d.Argument])
		}
	}
	p := *terminal.Explain(refused)
	p.Try = nil
	if len(limits) > 0 {
		set := shell.Millrace("stream retention", name).In(q.vhost).With(limits...)
		p.Suggest(set.With("--dry-run").Explained("what would be deleted"), set.Explained("change it"))
	}
	return p.Suggest(others...)
}
