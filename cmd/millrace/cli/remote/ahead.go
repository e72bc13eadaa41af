package remote

import (
	"context"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// ConsumersAhead lists the consumers that have a stored offset in the selected streams. It only notes
// what it can't read, because a broken stream must not stop the recovery of another.
func (a *API) ConsumersAhead(ctx context.Context, selects func(vhost, stream string) bool) (list []output.ConsumerAhead) {
	var streams []admin.Stream
	if err := a.Call(ctx, "GET", "/api/v1/streams", nil, &streams); err != nil {
		_, _ = terminal.Fprintf(a.Terminal.Err, "note: the consumers of other streams may be ahead, and can't be listed: %v\n", err)
	}
	var unread []string
	for i := range streams {
		s := &streams[i]
		if !selects(s.VHost, s.Name) {
			continue
		}
		var references []admin.TrackingEntry
		led := s.Leader != "" && s.StatsOf == s.Leader
		if !led || a.Call(ctx, "GET", StreamPath(s.VHost, s.Name)+"/tracking?kind="+admin.KindOffset, nil, &references) != nil {
			unread = append(unread, s.Name)
		}
		for k := range references {
			if r := &references[k]; r.State != admin.StateUnstored {
				list = append(list, output.Ahead(s.VHost, s.Name, admin.Exact(r.Name, r.NameBase64), a.Terminal.ConnectionFlags))
			}
		}
	}
	if len(unread) > 0 {
		_, _ = terminal.Fprintf(a.Terminal.Err, "note: the consumers of %s, such as %q, may be ahead, and can't be listed now; try millrace tracking list later\n",
			output.Plural(len(unread), "stream"), unread[0])
	}
	return list
}
