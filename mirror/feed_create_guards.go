package mirror

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/cluster/catalog"
)

// These guards keep a new feed from replacing a live site (R2). A drill and a real failover look the same, so no
// refusal says which site is the live one. It shows their last writes, and the operator decides.

// publisherGrace lets a publisher that has just been stopped close its connection.
const publisherGrace = time.Second

func (s *Service) guardCreation(r *admin.Request, f *catalog.Feed, o *sourceListing, force bool) error {
	var promoted, renamed []*catalog.Stream
	for i := range o.streams {
		source := &o.streams[i]
		own, exists := r.View.Stream(source.VHost, source.Name)
		switch {
		case !exists:
		case f.All && own.Incarnation == source.Incarnation && !source.succeeds(own): // the feed would bring back old users
			return fmt.Errorf("%w: this cluster is the source or has replaced it, so it can't follow it", catalog.ErrUnsafe)
		case r.View.Released(f, own.VHost, own.Name):
		case source.precedes(own) && (f.All || f.Replace):
			promoted = append(promoted, own)
		case !own.Mirrored() && nameConflict(r.View, f, own, source) == nil:
			renamed = append(renamed, own)
		}
	}
	if len(promoted) > 0 && !force {
		return fmt.Errorf("%w: %q was promoted from this source; %s; if that was a drill, add --force: this cluster then returns to the source's state, "+
			"and what was published here since the promotion stays out of the mirrors", catalog.ErrUnsafe, promoted[0].Name, s.lastWrites(r, f, promoted))
	}
	live, err := s.withPublishers(r, renamed)
	if err != nil || len(live) == 0 {
		return err
	}
	text := fmt.Sprintf("applications still publish to %s here, which the feed would replace with read-only mirrors; %s", counted(len(live), "stream"), s.lastWrites(r, f, live))
	if !r.Accepts(KindPublisher) {
		return fmt.Errorf("%w: %s; if this cluster is meant to be the standby, stop them, or add --accept publisher to cut them off", catalog.ErrUnsafe, text)
	}
	return r.Report(Finding{Kind: KindPublisher, Severity: Refuses, Text: text})
}

// keptPassword is only a note. The hashes are salted, so different ones don't prove that the passwords differ.
const keptPassword = "user %q keeps its password here, which may differ from the source's; if it was changed there, run millrace user passwd here too"

// noteKeptPassword warns the caller of --replace. The feed replaces every other user, so only this password may be outdated.
func noteKeptPassword(r *admin.Request, source *definitions.File) error {
	caller, exists := r.View.User(r.User)
	for _, there := range source.Users {
		if exists && there.Name == r.User && !there.SamePassword(definitions.UserOf(caller)) {
			return r.Report(Finding{Kind: KindRights, Severity: Noted, Text: fmt.Sprintf(keptPassword, r.User)})
		}
	}
	return nil
}

// withPublishers returns the streams that have a publisher after publisherGrace. Publishers over HTTP are in no list,
// so a stream that grows meanwhile counts too.
func (s *Service) withPublishers(r *admin.Request, streams []*catalog.Stream) (live []*catalog.Stream, _ error) {
	if len(streams) == 0 {
		return nil, nil
	}
	before := s.described.Describe(r, streams)
	time.Sleep(publisherGrace)
	publishers, err := s.clients.Publishers(r)
	if err != nil {
		return nil, err
	}
	has := map[qualifiedName]bool{}
	for _, p := range publishers.Items {
		has[qualifiedName{p.VHost, p.Stream}] = true
	}
	for i, now := range s.described.Describe(r, streams) {
		if grown := before[i].Leads && now.NextOffset > before[i].NextOffset; grown || has[qualifiedNameOf(streams[i])] {
			live = append(live, streams[i])
		}
	}
	if len(publishers.Unknown) > 0 {
		err = r.Report(Finding{Kind: KindUnknown, Severity: Noted, Text: "some publishers here may be unknown: " + strings.Join(publishers.Unknown, "; ")})
	}
	return live, err
}

// lastWrites says when each site last wrote to one of the streams.
func (s *Service) lastWrites(r *admin.Request, f *catalog.Feed, streams []*catalog.Stream) string {
	here := lastWrite(r.Context(), streams, func(ctx context.Context, stream *catalog.Stream) ([]admin.Segment, error) {
		q := &admin.PeerRequest{Method: http.MethodGet, Target: segmentsPath(stream.VHost, stream.Name), User: r.User}
		return admin.Ask[[]admin.Segment](ctx, s.peers, string(stream.Leader.Node), q)
	})
	there := unknownTime
	if from, err := s.newSource(f); err == nil {
		defer from.close()
		if from.rabbit == nil {
			there = lastWrite(r.Context(), streams, func(ctx context.Context, stream *catalog.Stream) (list []admin.Segment, err error) {
				err = from.getJSON(ctx, segmentsPath(f.SourceVHost(stream.VHost), stream.Name), &list)
				return list, err
			})
		}
	}
	return fmt.Sprintf("the last message was written here %s, and on the source %s", here, there)
}

const unknownTime = "at an unknown time"

func segmentsPath(vhost, name string) string {
	return "/api/v1/streams/" + router.Escape(vhost) + "/" + router.Escape(name) + "/segments"
}

func lastWrite(ctx context.Context, streams []*catalog.Stream, segmentsOf func(context.Context, *catalog.Stream) ([]admin.Segment, error)) string {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	times := make([]int64, len(streams))
	failed := make([]bool, len(streams))
	each(len(streams), func(i int) {
		segments, err := segmentsOf(ctx, streams[i])
		failed[i] = err != nil
		for _, segment := range segments {
			times[i] = max(times[i], segment.LastTimestamp)
		}
	})
	newest := slices.Max(times)
	if newest == 0 {
		return unknownTime
	}
	text := fmt.Sprintf("at %s (%q)", time.UnixMilli(newest).UTC().Format(time.RFC3339), streams[slices.Index(times, newest)].Name)
	if slices.Contains(failed, true) {
		text += " or later"
	}
	return text
}
