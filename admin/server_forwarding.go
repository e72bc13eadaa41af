package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
)

// Peers lets any node answer any request. If only a stream's leader or one replica knows
// the answer, the receiving node checks the user's rights and forwards the request over
// the link, without the password. A node never forwards a request that came from a peer.
type Peers struct {
	self    string
	network Network
	local   http.Handler // answers the requests of peers
}

// Network connects a node with the others.
type Network interface {
	// Up reports whether a node is believed to be running.
	Up(protocol.NodeID) bool
	// Ask delivers a request to Peers.Serve on another node.
	Ask(context.Context, protocol.NodeID, *PeerRequest) (PeerResponse, error)
}

// PeerRequest is an HTTP request that the sending node has authorized.
type PeerRequest struct {
	Method string `json:"method"`
	Target string `json:"target"` // the escaped path and the query
	User   string `json:"user"`   // for the log
	Body   []byte `json:"body,omitempty"`
	// By is the user and address for the audit log. Peers sets it.
	By catalog.Actor `json:"by,omitzero"`
	// Bulk asks the Network to send the body as it is, not in base64.
	Bulk bool `json:"-"`
}

// PeerResponse answers a PeerRequest.
type PeerResponse struct {
	Status int    // an HTTP status
	Body   []byte // JSON, or empty
}

// ServeHTTP relays the response to the client.
func (p PeerResponse) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	if len(p.Body) > 0 {
		w.Header().Set("Content-Type", "application/json")
	}
	w.WriteHeader(p.Status)
	_, _ = w.Write(p.Body) // fails only if the client is gone
}

// Timeouts for other nodes. A read must not hang together with a hung node, but verifying
// or repairing a whole log may take long.
const (
	statsTimeout    = 2 * time.Second
	readTimeout     = 4 * time.Second
	changeTimeout   = 10 * time.Second
	wholeLogTimeout = time.Hour
)

func (r *Route) timeout() time.Duration {
	switch {
	case r.Method == http.MethodGet:
		return readTimeout
	case r.target() == atNamed:
		return wholeLogTimeout
	}
	return changeTimeout
}

// peerUser is the context key that marks a peer's request. Its value is the user's name.
type peerUser struct{}

// Serve answers a request from another node.
func (p *Peers) Serve(ctx context.Context, r *PeerRequest) PeerResponse {
	w := &recorder{header: http.Header{}, status: http.StatusOK}
	ctx = actor.With(ctx, cmp.Or(r.By, catalog.Actor{User: r.User}))
	req, err := http.NewRequestWithContext(context.WithValue(ctx, peerUser{}, r.User), r.Method, r.Target, bytes.NewReader(r.Body))
	if err != nil {
		writeFailure(w, fmt.Errorf("%w: %w", ErrBadBody, err))
	} else {
		p.local.ServeHTTP(w, req)
	}
	return PeerResponse{w.status, w.Bytes()}
}

// recorder is an http.ResponseWriter that keeps the response in memory.
type recorder struct {
	bytes.Buffer
	header http.Header
	status int
}

func (r *recorder) Header() http.Header    { return r.header }
func (r *recorder) WriteHeader(status int) { r.status = status }

// responsible returns the node that must answer a request.
func (p *Peers) responsible(at routeTraits, r *Request) (node string, err error) {
	if r.fromPeer || at == here {
		return p.self, nil
	}
	stream, err := r.Stream()
	switch named := r.Query("node"); {
	case err != nil:
		return "", err
	case at != atLeader && named != "":
		return named, checkReplica(r.View, stream, named)
	case at == atNamed:
		return p.self, nil
	case stream.Leader.Node == "":
		return "", p.NotLed(stream)
	}
	return string(stream.Leader.Node), nil
}

// NotLed is the ErrNotLed of a stream whose leader is missing or silent. It says so if waiting won't help.
func (p *Peers) NotLed(stream *catalog.Stream) error {
	running := slices.DeleteFunc(stream.Voters(), func(node protocol.NodeID) bool { return p.checkUp(string(node)) != nil })
	if len(running) < stream.Configuration().Quorum() {
		return fmt.Errorf("%w: %q; %w", ErrNotLed, stream.Name, errStranded)
	}
	return fmt.Errorf("%w: %q", ErrNotLed, stream.Name)
}

// checkReplica fails if the node has no replica of the stream.
func checkReplica(view *catalog.State, stream *catalog.Stream, node string) error {
	nodes := replicaNodes(stream)
	if slices.Contains(nodes, node) {
		return nil
	}
	return cmp.Or(checkMember(view, node), fmt.Errorf("%w: %s; %q is on %s", errNoReplica, node, stream.Name, strings.Join(nodes, ", ")))
}

func checkMember(view *catalog.State, node string) error {
	if _, ok := view.Node(protocol.NodeID(node)); !ok {
		return fmt.Errorf("%w: %q", catalog.ErrNodeMissing, node)
	}
	return nil
}

// checkUp fails if another node is known to be down.
func (p *Peers) checkUp(node string) error {
	if node != p.self && !p.network.Up(protocol.NodeID(node)) {
		return fmt.Errorf("%w: %s is down", ErrSilent, node)
	}
	return nil
}

func (p *Peers) send(ctx context.Context, node string, r *PeerRequest) (PeerResponse, error) {
	named := *r // several goroutines may send r
	named.By = actor.Of(ctx)
	if node == p.self {
		return p.Serve(ctx, &named), nil
	}
	response, err := p.network.Ask(ctx, protocol.NodeID(node), &named)
	if err != nil {
		err = fmt.Errorf("%w: %s: %w", ErrSilent, node, err)
	}
	return response, err
}

// SendBulk sends a request with a large body to a node, which may be this one. It stops waiting when that node goes
// down.
func (p *Peers) SendBulk(ctx context.Context, node string, r PeerRequest) (PeerResponse, error) {
	ctx, cancel := p.whileUp(ctx, node)
	defer cancel()
	r.Bulk = true
	return p.send(ctx, node, &r)
}

// forward sends the request's method and body to a target on another node.
func (p *Peers) forward(r *Request, node, target string, timeout time.Duration) (any, error) {
	body, err := io.ReadAll(http.MaxBytesReader(r.writer, r.Body, BodyBytesMax))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadBody, err)
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	return p.send(ctx, node, &PeerRequest{Method: r.Method, Target: target, User: r.User, Body: body})
}

// peerError is a Failure that another node has answered.
type peerError struct {
	status  int
	failure Failure
}

func (e *peerError) Error() string { return e.failure.Message }

// refusal returns the failure in a node's response, or nil.
func (p PeerResponse) refusal(node string) *peerError {
	if p.Status < http.StatusMultipleChoices {
		return nil
	}
	refusal := &peerError{status: p.Status}
	if json.Unmarshal(p.Body, &refusal.failure) != nil || refusal.failure.Message == "" {
		refusal.failure = Failure{Code: "internal", Message: fmt.Sprintf("node %s answers %s", node, http.StatusText(p.Status))}
	}
	return refusal
}

// Ask sends a request to a node, which may be this one, and decodes the answer. If the node
// answers with a Failure, FailureOf recovers it from the error.
func Ask[T any](ctx context.Context, p *Peers, node string, r *PeerRequest) (result T, err error) {
	response, err := p.send(ctx, node, r)
	if err != nil {
		return result, err
	}
	if refusal := response.refusal(node); refusal != nil {
		return result, refusal
	}
	if response.Status == http.StatusNoContent {
		return result, nil
	}
	if err := json.Unmarshal(response.Body, &result); err != nil {
		return result, fmt.Errorf("answer of node %s: %w", node, err)
	}
	return result, nil
}

// Post is Ask for a POST request with a JSON body, on behalf of a user.
func Post[T any](ctx context.Context, p *Peers, node, path, user string, body any) (T, error) {
	text, _ := json.Marshal(body) // our requests always encode
	return Ask[T](ctx, p, node, &PeerRequest{Method: http.MethodPost, Target: path, User: user, Body: text})
}

// fetch gets stats from a node. It waits briefly, and not at all for a node that is down.
func fetch[T any](p *Peers, r *Request, node, target string) (result T, err error) {
	if err := p.checkUp(node); err != nil {
		return result, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), statsTimeout)
	defer cancel()
	return Ask[T](ctx, p, node, &PeerRequest{Method: http.MethodGet, Target: target, User: r.User})
}

// fetchFromLeader is fetch for a path below a stream's, on the node that leads it.
func fetchFromLeader[T any](p *Peers, r *Request, stream *catalog.Stream, path string) (none T, _ error) {
	if !stream.Led() {
		return none, p.NotLed(stream)
	}
	return fetch[T](p, r, string(stream.Leader.Node), streamPath(stream)+path)
}

// nodeResult is the outcome of asking one node.
type nodeResult[T any] struct {
	node  string
	value T
	err   error
}

// inParallel calls ask for all nodes at once, and returns the results in the same order.
func inParallel[T any](nodes []string, ask func(node string) (T, error)) []nodeResult[T] {
	results := make([]nodeResult[T], len(nodes))
	var all sync.WaitGroup
	for i, node := range nodes {
		all.Go(func() {
			value, err := ask(node)
			results[i] = nodeResult[T]{node, value, err}
		})
	}
	all.Wait()
	return results
}

// askRunning is inParallel, but a node that is known to be down gets no call, and has an ErrSilent as its result.
func askRunning[T any](p *Peers, nodes []string, ask func(node string) (T, error)) []nodeResult[T] {
	return inParallel(nodes, func(node string) (none T, _ error) {
		if err := p.checkUp(node); err != nil {
			return none, err
		}
		return ask(node)
	})
}

// members lists all of them, with this node last.
func (p *Peers) members(view *catalog.State) []string { return append(p.others(view), p.self) }

// others lists the members except this node.
func (p *Peers) others(view *catalog.State) (nodes []string) {
	for n := range view.Nodes() {
		if string(n.ID) != p.self {
			nodes = append(nodes, string(n.ID))
		}
	}
	return nodes
}

// running lists this node, and the members that are not known to be down.
func (p *Peers) running(view *catalog.State) []string {
	return slices.DeleteFunc(p.members(view), func(node string) bool { return p.checkUp(node) != nil })
}

// Across is a list to which every node contributes a part.
type Across[T any] struct {
	Items   []T      `json:"items"`
	Unknown []string `json:"unknown"` // the nodes whose part is missing, with the reason
}

// AskAll joins this node's part of a list with the parts that the other nodes serve under
// path. With ?node= it returns the part of that node. A peer gets this node's part only.
func AskAll[T any](p *Peers, r *Request, path string, own []T) (Across[T], error) {
	all := Across[T]{Items: orEmpty(own), Unknown: []string{}}
	nodes := p.others(r.View)
	switch only := r.Query("node"); {
	case r.fromPeer || only == p.self:
		return all, nil
	case only != "":
		if err := checkMember(r.View, only); err != nil {
			return all, err
		}
		all.Items = []T{}
		nodes = []string{only}
	}
	for _, part := range inParallel(nodes, func(node string) (Across[T], error) { return fetch[Across[T]](p, r, node, path) }) {
		all.Items = append(all.Items, part.value.Items...)
		if part.err != nil {
			all.Unknown = append(all.Unknown, part.node+": "+part.err.Error())
		}
	}
	slices.Sort(all.Unknown)
	return all, nil
}

// leadersAtOnce bounds the requests that AskLeaders has in flight.
const leadersAtOnce = 16

// AskLeaders gets a target from the leader of each stream, and passes the answers to add, one at a time.
// It fails with ErrNotLed unless all answer, because a partial sum would look like a small one.
func AskLeaders[T any](p *Peers, r *Request, streams []*catalog.Stream, target func(*catalog.Stream) string, add func(T)) error {
	for batch := range slices.Chunk(streams, leadersAtOnce) {
		results := make([]nodeResult[T], len(batch))
		var all sync.WaitGroup
		for i, stream := range batch {
			if stream.Led() {
				all.Go(func() { results[i].value, results[i].err = fetch[T](p, r, string(stream.Leader.Node), target(stream)) })
			}
		}
		all.Wait()
		for i, stream := range batch {
			if !stream.Led() {
				return p.NotLed(stream)
			}
			if err := results[i].err; err != nil { // not wrapped, because its status would replace 503
				return fmt.Errorf("%w: %s", p.NotLed(stream), err.Error())
			}
			add(results[i].value)
		}
	}
	return nil
}

// askReplicas repeats a long-running request on every replica of a stream. It stops waiting
// for a node as soon as that node is down.
func askReplicas[T any](p *Peers, r *Request, stream *catalog.Stream) []nodeResult[T] {
	ctx, cancel := context.WithTimeout(r.Context(), wholeLogTimeout)
	defer cancel()
	return askRunning(p, replicaNodes(stream), func(node string) (T, error) {
		ctx, cancel := p.whileUp(ctx, node)
		defer cancel()
		result, err := Ask[T](ctx, p, node, &PeerRequest{Method: r.Method, Target: r.RequestURI, User: r.User})
		if down := context.Cause(ctx); err != nil && errors.Is(down, ErrSilent) {
			err = down
		}
		return result, err
	})
}

const upCheckEvery = 500 * time.Millisecond

// whileUp returns a context that ends when the node goes down, with an ErrSilent as its cause.
func (p *Peers) whileUp(ctx context.Context, node string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for wait.Sleep(ctx, upCheckEvery) {
			if err := p.checkUp(node); err != nil {
				cancel(err)
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}
