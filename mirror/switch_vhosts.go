package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cluster/catalog"
)

// This file tells the catalogs of both sites to which one a virtual host belongs. cluster/catalog/mirrors_sites.go has the rules.

// switchVHostsPath is called by a standby's switch. Like the calls that feeds use, it is not part of the public API.
const switchVHostsPath = backup.Path + "switch-vhosts"

// errFenced keeps a switch from leaving both sites closed, and a promotion from reporting a success that no publisher sees.
var errFenced = fmt.Errorf("%w: another cluster has taken over this one's bucket, so promoted streams would refuse publishers; run millrace bucket off first", catalog.ErrUnsafe)

// recordVHosts comes first in a reading, so that no client finds a copied virtual host open.
func (w *definitionsSync) recordVHosts(ctx context.Context) error {
	view := w.parts.Cluster.View()
	f, exists := view.Feed(w.feed.Name)
	if !exists || !f.CopiesSite() || view.Agreed() < catalog.Release011 {
		return nil
	}
	var names []string
	for _, v := range w.offer.all.Definitions.VHosts {
		names = append(names, v.Name)
	}
	slices.Sort(names)
	if slices.Equal(names, f.SourceVHosts) {
		return nil
	}
	return propose(ctx, w.parts, &catalog.RecordSourceVHosts{Feed: f.Name, Created: w.feed.Created, VHosts: names})
}

// switchVHostsAnswer is what a source answers at switchVHostsPath.
type switchVHostsAnswer struct {
	// Recorded is false while one of its nodes runs release 0.10.
	Recorded bool `json:"recorded"`
}

func (s *Service) switchVHosts(r *admin.Request, command catalog.SwitchVHosts) (any, error) {
	if r.View.Agreed() < catalog.Release011 {
		return switchVHostsAnswer{}, nil
	}
	return switchVHostsAnswer{Recorded: true}, propose(r.Context(), &s.parts, &command)
}

// moveVHosts stops the source's clients from creating and deleting streams, or lets them again. It must precede the last audit,
// which then sees every stream that they have created.
func (w *switcher) moveVHosts(undo bool) error {
	if !w.feed.CopiesSite() {
		return nil
	}
	var answer switchVHostsAnswer
	err := w.source.postJSON(w.r.Context(), switchVHostsPath, catalog.SwitchVHosts{By: w.feed.Created, Undo: undo}, &answer)
	if err != nil && !errors.Is(err, errNotFound) { // release 0.10 lacks the call
		return err
	}
	if !answer.Recorded && !undo {
		_ = w.r.Report(Finding{Kind: KindWritable, Severity: Noted, Text: oldSourceNote}) // a note never fails
	}
	return nil
}

const oldSourceNote = "the source has a node of release 0.10, so its clients can still create streams there and publish to them; keep applications away from it"

// emptyVHost returns the virtual host that the request promotes although it has no such mirror, or "". Without
// that, nothing would let its clients create their streams again.
func (p *promotion) emptyVHost() string {
	vhost := p.q.VHost
	switch {
	case len(p.streams) > 0:
		return ""
	case p.feed == nil && p.q.Force && p.r.View.WholeFeed() == nil: // otherwise the feed's name was forgotten
		vhost = cmp.Or(vhost, "/")
	case p.feed == nil || !p.feed.All:
		return ""
	}
	if p.r.View.CheckSite(vhost) == nil {
		return ""
	}
	return vhost
}

func (p *promotion) promoteEmptyVHost() error {
	vhost := p.emptyVHost()
	if vhost == "" {
		return nil
	}
	text := fmt.Sprintf("virtual host %q has no mirror to promote, but the promotion lets its clients create streams", vhost)
	_ = p.r.Report(Finding{Kind: KindWritable, Severity: Noted, Text: text}) // a note never fails
	if p.q.DryRun {
		return nil
	}
	return propose(p.r.Context(), &p.parts, &catalog.PromoteVHost{Name: vhost})
}
