package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// NewFeed is the request to create a feed: a link to one source, which creates a mirror for each
// of its selected streams.
type NewFeed struct {
	Name      string   `json:"name"`
	VHost     string   `json:"vhost,omitempty"`
	All       bool     `json:"all,omitempty"`
	Match     string   `json:"match,omitempty"`
	From      []string `json:"from,omitempty"`
	FromHTTP  []string `json:"from_http"`
	FromVHost string   `json:"from_vhost,omitempty"`
	FromUser  string   `json:"from_user"`
	Password  string   `json:"from_password"`
	CA        string   `json:"from_ca,omitempty"`
	Cert      string   `json:"from_cert,omitempty"`
	Key       string   `json:"from_key,omitempty"`
	Replace   bool     `json:"replace,omitempty"`
	Force     bool     `json:"force,omitempty"` // follow a source that streams here were promoted from
	DryRun    bool     `json:"dry_run,omitempty"`
}

// create tries the source first, so that a wrong address or password creates nothing. It answers
// when the mirrors exist.
func (s *Service) create(r *admin.Request, body NewFeed) (_ any, err error) {
	ctx := r.Context()
	vhost := body.VHost
	if !body.All {
		vhost = cmp.Or(vhost, "/")
	}
	f := &catalog.Feed{Name: body.Name, VHost: vhost, All: body.All, Match: body.Match, Replace: body.Replace, Source: catalog.FeedSource{
		Rabbit: body.From, VHost: cmp.Or(body.FromVHost, vhost), User: body.FromUser, Password: body.Password, CA: body.CA, Cert: body.Cert, Key: body.Key,
	}}
	for _, address := range body.FromHTTP {
		f.Source.HTTP = append(f.Source.HTTP, strings.TrimRight(address, "/"))
	}
	command := &catalog.CreateFeed{Feed: *f}
	if f.All && (f.Replace || handedOver(r.View)) {
		command.Adopt = true
		command.Caller = r.User
	}
	after, result, _ := r.View.Do(catalog.Command{Body: command})
	if err := cmp.Or(r.View.CheckCommand(catalog.Command{Body: command}), result.Err()); err != nil {
		return nil, err
	}
	created, _ := after.Feed(f.Name)
	f.Promoted = created.Promoted
	o, err := s.try(ctx, f)
	if err != nil {
		return nil, err
	}
	f.Created = chunk.Timestamp(time.Now().UnixMilli())
	if err := s.guardCreation(r, f, o, body.Force); err != nil {
		return nil, err
	}
	if command.Adopt {
		if err := noteKeptPassword(r, o.all.Definitions); err != nil {
			return nil, err
		}
	}
	if body.DryRun {
		return (&preview{view: after, feed: f, offer: o}).run(), nil
	}
	if f.All {
		command.Feed.Site = o.all.Site
	}
	if err := propose(ctx, &s.parts, command); err != nil {
		return nil, err
	}
	r.Log("feed created", "feed", f.Name, "from", strings.Join(f.Source.HTTP, ","))
	if err := s.readAtLeader(r, f.Name); err != nil {
		return nil, fmt.Errorf("the feed exists and keeps trying, but: %w", err)
	}
	before := r.View
	if r.View, err = s.currentView(ctx); err != nil {
		return nil, err
	}
	report, err := s.report(r, f.Name)
	for i := range report.Mirrors {
		report.Mirrors[i].assumeStarted()
	}
	noteKept(report.Mirrors, "the former stream is kept", o, before, r.View)
	return admin.Reply{Status: http.StatusCreated, Body: report}, err
}

// try checks that a source can be read.
func (s *Service) try(ctx context.Context, f *catalog.Feed) (*sourceListing, error) {
	if f.Source.User == "" {
		return nil, fmt.Errorf("%w: a feed needs the name of a user of its source", catalog.ErrBadArgument)
	}
	from, err := s.newSource(f)
	if err != nil {
		return nil, err
	}
	defer from.close()
	if !f.All {
		if err := from.tryStreamPort(ctx); err != nil {
			return nil, err
		}
		return from.narrowOffer(ctx, f)
	}
	o, err := from.offer(ctx, f)
	if err != nil {
		return nil, err
	}
	for _, v := range o.all.Definitions.VHosts { // the report names those that the user may not read
		if err = from.in(v.Name).tryStreamPort(ctx); !errors.Is(err, errNoRead) {
			break
		}
	}
	return o, err
}

func (s *source) tryStreamPort(ctx context.Context) error {
	if s.rabbit == nil {
		return nil
	}
	conn, err := s.rabbit.connect(ctx, connRequest{})
	if err != nil {
		return rabbitFailed(err)
	}
	s.rabbit.release(conn)
	return nil
}
