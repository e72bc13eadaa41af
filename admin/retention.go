package admin

import (
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/replication"
)

// Retention shows a stream's limits and what they delete.
type Retention struct {
	MaxBytes int64 `json:"max_bytes"`  // of user data; 0 is no limit
	MaxAgeMS int64 `json:"max_age_ms"` // of a unit's last message; 0 is no limit
	Leads    bool  `json:"leads"`      // this replica decides, and the others follow it
	// FirstOffset is the offset of the first message, after the deletions of a run.
	FirstOffset uint64 `json:"first_offset"`
	// Now is the time according to most nodes. ClockDoubted is set if this node's clock
	// disagrees, or if too few clocks are known to delete by age.
	Now          time.Time `json:"now"`
	ClockDoubted bool      `json:"clock_doubted"`
	NextCheck    time.Time `json:"next_check"` // of the periodic check
	Goes         Going     `json:"goes"`
	Unknown      string    `json:"unknown,omitempty"` // why the leader's figures are missing
	Units        []Unit    `json:"units"`             // oldest first, before the deletions of a run
}

// Going sums up the units that retention deletes.
type Going struct {
	Units     int    `json:"units"`
	Messages  uint64 `json:"messages"`
	UserBytes uint64 `json:"user_bytes"`
	DiskBytes uint64 `json:"disk_bytes"`
}

// Unit is a run of segments that retention keeps or deletes as a whole.
type Unit struct {
	FirstLSN    uint64     `json:"first_lsn"`
	FirstOffset uint64     `json:"first_offset"`
	NextOffset  uint64     `json:"next_offset"`
	Segments    int        `json:"segments"`
	Messages    uint64     `json:"messages"`
	UserBytes   uint64     `json:"user_bytes"` // what max_bytes bounds
	DiskBytes   uint64     `json:"disk_bytes"`
	FirstTime   *time.Time `json:"first_time,omitempty"` // of messages
	LastTime    *time.Time `json:"last_time,omitempty"`
	// Verdict is "stays", or the exceeded limit: "size" or "age". It is "newest" for a unit
	// that exceeds a limit but stays until a newer unit begins.
	Verdict string `json:"verdict"`
	Goes    bool   `json:"goes"`
	HeldBy  string `json:"held_by,omitempty"` // what delays the deletion
}

// retentionAPI shows, changes and applies the limits of streams.
type retentionAPI struct {
	cluster *cluster.Cluster
	local   *LocalReplicas
	peers   *Peers
}

func (a retentionAPI) routes() []Route {
	return []Route{
		{"GET", streamRoute + "/retention", Tenant, atLeader, withStream(a.show)},
		{"PUT", streamRoute + "/retention", Policymaker, here, withStreamAndBody(a.set)},
		{"POST", streamRoute + "/retention/run", Policymaker, atLeader, withStream(a.run)},
	}
}

// show reports the effect of the current limits. Limits in the query make it a dry run.
func (a retentionAPI) show(r *Request, stream *catalog.Stream) (any, error) {
	limits := map[string]string{}
	for key, values := range r.URL.Query() {
		limits[key] = values[0]
	}
	if len(limits) == 0 {
		return a.report(r, stream, replication.RetentionQuery{})
	}
	change, err := catalog.ParseRetention(limits)
	if err != nil {
		return nil, err
	}
	return a.report(r, stream, dryRun(change.In(stream.Arguments)))
}

func dryRun(arguments catalog.Arguments) replication.RetentionQuery {
	limits := hosting.Settings(arguments, &config.Tracking{})
	return replication.RetentionQuery{Bytes: &limits.RetainBytes, Age: &limits.RetainAge}
}

// set changes the limits that the body names, and reports their effect.
func (a retentionAPI) set(r *Request, stream *catalog.Stream, limits map[string]string) (any, error) {
	change, err := catalog.ParseRetention(limits)
	if err != nil {
		return nil, err
	}
	if len(limits) == 0 {
		return nil, fmt.Errorf("%w: name a limit, such as max-length-bytes or max-age", catalog.ErrBadArgument)
	}
	if err := a.cluster.SetRetention(r.Context(), stream.VHost, stream.Name, change); err != nil {
		return nil, err
	}
	r.Audit("retention changed", "limits", limits)
	if stream, err = findStream(a.cluster.View(), stream.VHost, stream.Name); err != nil {
		return nil, err
	}
	// The leader may not have applied the change yet, so ask it for a dry run.
	query, leader := dryRun(stream.Arguments), string(stream.Leader.Node)
	if leader == a.peers.self {
		return a.report(r, stream, query)
	}
	values := url.Values{}
	for key, value := range limits {
		values.Set(key, value)
	}
	out, err := Retention{}, ErrNotLed
	if leader != "" {
		out, err = fetch[Retention](a.peers, r, leader, streamPath(stream)+"/retention?"+values.Encode())
	}
	if err != nil { // the change has succeeded all the same
		out = Retention{MaxBytes: *query.Bytes, MaxAgeMS: query.Age.Milliseconds(), Units: []Unit{}, Unknown: err.Error()}
	}
	return out, nil
}

// run applies the limits now.
func (a retentionAPI) run(r *Request, stream *catalog.Stream) (any, error) {
	r.Audit("retention run")
	return a.report(r, stream, replication.RetentionQuery{Run: true})
}

func (a retentionAPI) report(r *Request, stream *catalog.Stream, query replication.RetentionQuery) (any, error) {
	replica, err := a.local.find(stream.Incarnation)
	if err != nil {
		return nil, err
	}
	report, err := await(r.Context(), func(done func(*replication.RetentionReport, error)) { replica.Retention(query, done) })
	switch {
	case err == nil:
		return retentionOf(report), nil
	case errors.Is(err, replication.ErrNotLeader):
		return nil, errElsewhere
	case r.Context().Err() != nil:
		return nil, err
	}
	return nil, fmt.Errorf("%w: %w", errNoReplica, err)
}

func retentionOf(r *replication.RetentionReport) Retention {
	out := Retention{
		MaxBytes: r.Bytes, MaxAgeMS: r.Age.Milliseconds(), Leads: r.Leads, FirstOffset: uint64(r.First),
		Now: r.Now.UTC(), ClockDoubted: r.Doubted, NextCheck: r.Next.UTC(), Units: []Unit{},
	}
	for _, u := range r.Units {
		unit := Unit{
			FirstLSN: uint64(u.FirstLSN), FirstOffset: uint64(u.FirstOffset), NextOffset: uint64(u.NextOffset),
			Segments: u.To - u.From, Messages: u.Records, UserBytes: uint64(u.UserBytes), DiskBytes: uint64(u.DiskBytes),
			Verdict: u.Verdict.String(), Goes: u.Goes(), HeldBy: u.Hold.String(),
		}
		if u.LastTimestamp != 0 {
			unit.FirstTime, unit.LastTime = new(timeOf(u.FirstTimestamp)), new(timeOf(u.LastTimestamp))
		}
		if unit.Goes {
			out.Goes.Units++
			out.Goes.Messages += unit.Messages
			out.Goes.UserBytes += unit.UserBytes
			out.Goes.DiskBytes += unit.DiskBytes
		}
		out.Units = append(out.Units, unit)
	}
	return out
}
