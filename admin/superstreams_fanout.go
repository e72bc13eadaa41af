package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/usertext"
)

// This file lets a call about a stream take a super stream's name. The receiving node repeats the call for
// each partition, with the user's rights and the route's guards. The leaders may therefore run any release.
//
// A change is not atomic. If its route has a dry run, every partition must pass that before any is changed.

// PartitionResults answers a call that has named a super stream.
type PartitionResults struct {
	SuperStream string            `json:"super_stream"`
	Partitions  []PartitionResult `json:"partitions"` // by name, without those that lack the requested reference
}

// PartitionResult holds what the call answers for one stream.
type PartitionResult struct {
	Stream string          `json:"stream"`
	Result json.RawMessage `json:"result,omitempty"`
}

const (
	partitionsKey = "partitions"
	// partitionResultsBytesMax bounds an answer, because each of 1,000 partitions may have thousands of offsets.
	partitionResultsBytesMax = 16 << 20
)

// superStreamFor returns the super stream that a request names in place of a stream, or nil.
func (r *Request) superStreamFor(route *Route) (*catalog.SuperStream, error) {
	if route.traits&(takesSuper|takesSuperIfAsked) == 0 || r.fromPeer {
		return nil, nil
	}
	vhost := r.PathValue("vhost")
	name := r.PathValue("stream")
	asked := r.URL.Query().Has(partitionsKey)
	if asked {
		if r.Query(partitionsKey) != "all" {
			return nil, fmt.Errorf("%w: %s must be all", ErrBadQuery, partitionsKey)
		}
		r.Request = r.about(route, name)
	}
	if _, err := r.VHost(vhost); err != nil {
		return nil, err
	}
	if !namesSuperStream(r.View, vhost, name) {
		return nil, nil
	}
	if route.traits&takesSuperIfAsked != 0 && !asked {
		_, missing := r.Stream()
		return nil, fmt.Errorf("%w; add %s=all to the query for the super stream of that name", missing, partitionsKey)
	}
	return findSuperStream(r.View, vhost, name)
}

// about returns the HTTP request for a single stream, in the form that its leader takes.
func (r *Request) about(route *Route, stream string) *http.Request {
	req := r.Clone(r.Context())
	req.SetPathValue("stream", stream)
	query := req.URL.Query()
	query.Del(partitionsKey)
	req.URL.RawQuery = query.Encode()
	req.RequestURI = router.Fill(route.Path, req.PathValue) + "?" + req.URL.RawQuery
	return req
}

// A partitionedCall is one request for all partitions of a super stream.
type partitionedCall struct {
	peers      *Peers
	route      *Route
	request    *Request
	body       []byte
	partitions []*catalog.Stream
}

type partitionOutcome struct {
	PartitionResult
	findings []Finding
	failure  *peerError
}

// lacksName is no failure, because a consumer may have stored nothing in a quiet partition.
func (o partitionOutcome) lacksName() bool {
	return o.failure != nil && o.failure.failure.Code == referenceMissing
}

func (o partitionOutcome) failed() bool { return o.failure != nil && !o.lacksName() }

func (p *Peers) servePartitions(route *Route, r *Request, super *catalog.SuperStream) (any, error) {
	body, err := io.ReadAll(http.MaxBytesReader(r.writer, r.Body, BodyBytesMax))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadBody, err)
	}
	c := partitionedCall{peers: p, route: route, request: r, body: body, partitions: DistinctPartitions(r.View, super)}
	if err := cmp.Or(refuseOffsets(body, super.Name), r.Reserve(len(c.partitions)*StreamBytes)); err != nil {
		return nil, err
	}
	if route.traits&(previews|previewsByBody) != 0 && !r.DryRun {
		if _, err := c.inAll(true); err != nil {
			return nil, err
		}
	}
	outcomes, err := c.inAll(r.DryRun)
	if err != nil {
		return nil, err
	}
	for _, f := range mergedFindings(outcomes) {
		r.addFinding(f)
	}
	all := PartitionResults{SuperStream: super.Name}
	for _, o := range outcomes {
		if !o.lacksName() {
			all.Partitions = append(all.Partitions, o.PartitionResult)
		}
	}
	if all.Partitions == nil {
		return nil, fmt.Errorf("%w: %q in any partition of %q", errNoReference, r.PathValue("reference"), super.Name)
	}
	return all, nil
}

func refuseOffsets(body []byte, super string) error {
	var set SetOffset
	var trim TrimRequest
	_ = usertext.DecodeJSON(body, &set, false) // the handler reports a bad body
	_ = usertext.DecodeJSON(body, &trim, false)
	if set.Offset != nil || trim.BeforeOffset != nil {
		return fmt.Errorf("%w: %q is a super stream, and each partition has its own offsets; give a time, or name one partition", catalog.ErrBadArgument, super)
	}
	return nil
}

// inAll stops after the first batch with a failure.
func (c *partitionedCall) inAll(dryRun bool) (outcomes []partitionOutcome, _ error) {
	changes := c.route.Changes() && !dryRun
	size := 0
	for batch := range slices.Chunk(c.partitions, leadersAtOnce) {
		results := make([]partitionOutcome, len(batch))
		var all sync.WaitGroup
		for i, stream := range batch {
			all.Go(func() { results[i] = c.inOne(stream, dryRun) })
		}
		all.Wait()
		outcomes = append(outcomes, results...)
		for _, o := range results {
			if o.failed() {
				return nil, c.explain(o, outcomes, changes)
			}
			size += len(o.Result)
		}
		if size > partitionResultsBytesMax && !changes {
			return nil, fmt.Errorf("%w: the answer exceeds %s; ask each partition", catalog.ErrLimit, usertext.SizeText(partitionResultsBytesMax))
		}
	}
	return outcomes, nil
}

func (c *partitionedCall) inOne(stream *catalog.Stream, dryRun bool) partitionOutcome {
	w := &recorder{header: http.Header{}, status: http.StatusOK}
	r := *c.request
	r.Request = r.about(c.route, stream.Name)
	r.Body = io.NopCloser(bytes.NewReader(c.body))
	r.DryRun = dryRun
	r.writer = w
	r.share = nil
	if err := c.serve(&r); err != nil {
		writeFailure(w, err)
	}
	o := partitionOutcome{PartitionResult: PartitionResult{Stream: stream.Name, Result: w.Bytes()}, findings: r.findings}
	o.failure = PeerResponse{Status: w.status, Body: w.Bytes()}.refusal(string(stream.Leader.Node))
	return o
}

func (c *partitionedCall) serve(r *Request) (err error) {
	defer recoverPanic(r.log, r.writer, r.Request, &err)
	if r.DryRun {
		if err := r.readDryRun(c.route); err != nil {
			return err
		}
	}
	node, err := c.peers.responsible(c.route.target(), r)
	if err != nil {
		return err
	}
	if node != c.peers.self {
		return r.respond(c.peers.forward(r, node, r.RequestURI, c.route.timeout()))
	}
	return r.respond(r.conclude(c.route.Handle(r)))
}

// explain names the partition in its failure, and says how far a change has come.
func (c *partitionedCall) explain(first partitionOutcome, outcomes []partitionOutcome, changes bool) error {
	f := &first.failure.failure
	f.Message = fmt.Sprintf("partition %q: %s", first.Stream, f.Message)
	if done := len(slices.DeleteFunc(outcomes, partitionOutcome.failed)); changes && done > 0 {
		f.Message += fmt.Sprintf("; %d of %d partitions have the change, so repeat it to finish", done, len(c.partitions))
		f.Cause = PartlyDone
	}
	return first.failure
}

// PartlyDone is the Failure.Cause of a change that has reached only some partitions.
const PartlyDone = "partly_done"

// mergedFindings lists each finding once, notes last. A name is new only if no partition has it.
func mergedFindings(outcomes []partitionOutcome) []Finding {
	var accepted, notes []Finding
	seen := map[string]int{}
	for _, o := range outcomes {
		for _, f := range o.findings {
			seen[f.Text]++
			switch {
			case seen[f.Text] > 1:
			case f.Severity == Noted:
				notes = append(notes, f)
			default:
				accepted = append(accepted, f)
			}
		}
	}
	return append(accepted, slices.DeleteFunc(notes, func(f Finding) bool { return f.Kind == FindingNewName && seen[f.Text] < len(outcomes) })...)
}
