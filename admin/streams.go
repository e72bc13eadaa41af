package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// Stream describes a stream with the stats of its leader. If the leader doesn't answer,
// the stats come from the replica on the node that received the request.
type Stream struct {
	VHost       string            `json:"vhost"`
	Name        string            `json:"name"`
	Incarnation string            `json:"incarnation"`
	Created     time.Time         `json:"created"`
	Creator     string            `json:"creator,omitempty"`
	Arguments   map[string]string `json:"arguments"`             // in force
	Leader      string            `json:"leader,omitempty"`      // empty while there is none
	LeaderDown  bool              `json:"leader_down,omitempty"` // its node is down, and no other has been elected
	Pinned      string            `json:"pinned,omitempty"`      // the node to which an operator has moved the leader
	Epoch       uint64            `json:"epoch"`
	Replicas    []string          `json:"replicas"`
	Restoring   bool              `json:"restoring,omitempty"` // a restore has not finished, so clients are refused
	Mirror      bool              `json:"mirror,omitempty"`    // it copies another stream, so publishers are refused
	// Sources names the source of each limit that differs from the declared one. The keys are argument names.
	Sources map[string]catalog.Source `json:"limit_sources,omitempty"`
	// DeletedSuperStream is set if the stream was undeleted without that super stream, which can still return. Lists leave it out.
	DeletedSuperStream string `json:"deleted_super_stream,omitempty"`
	// KeepsAtLeast means that max-length-bytes is a floor, because it is a topic's retention.bytes.
	KeepsAtLeast bool `json:"keeps_at_least,omitempty"`
	// KafkaConfigs are those that its topic was given, as they were written. Sources says if a limit overrides one.
	KafkaConfigs map[string]string `json:"kafka_configs,omitzero"`
	// Compact is set if its topic's cleanup.policy includes compact. No policy limits it.
	Compact bool `json:"compact,omitempty"`
	// KeepsAllRecords is set if it is compact, but from release 0.10, and nobody has started its compaction.
	KeepsAllRecords bool `json:"keeps_all_records,omitempty"`
	// PacksBatches is set if it stores the batches of Kafka's producers as they came. Arguments has the compression.type
	// that decides this, and CompressionSource where that comes from, unless it is as declared.
	PacksBatches      bool           `json:"packs_batches,omitempty"`
	CompressionSource catalog.Source `json:"compression_source,omitzero"`
	// OtherArguments were declared, and have no effect.
	OtherArguments map[string]json.RawMessage `json:"other_arguments,omitempty"`
	// WantedReplicas is the replication factor. A smaller cluster keeps one on each node.
	WantedReplicas int `json:"wanted_replicas,omitempty"`
	// MissingReplicas is how many of the wanted replicas it lacks, although there are nodes for them.
	MissingReplicas int `json:"missing_replicas,omitempty"`
	// StatsOf names the node that supplied the stats. If it is empty, the stats are
	// zero and Unknown has the reason.
	StatsOf string `json:"figures_of,omitempty"` // the released JSON key
	Unknown string `json:"unknown,omitempty"`
	LogStats
}

// CreateStream is the request to create a stream.
type CreateStream struct {
	VHost     string            `json:"vhost"`
	Name      string            `json:"name"`
	Arguments map[string]string `json:"arguments"`
}

// LeaderRequest names the node that should lead a stream.
type LeaderRequest struct {
	Node string `json:"node"`
}

// localReplica is an entry of /api/v1/replicas.
type localReplica struct {
	Incarnation string `json:"incarnation"`
	LogStats
}

// Streams creates, describes and deletes streams.
type Streams struct {
	cluster *cluster.Cluster
	local   *LocalReplicas
	peers   *Peers
}

const streamRoute = "/api/v1/streams/{vhost}/{stream}"

func streamPath(stream *catalog.Stream) string {
	return "/api/v1/streams/" + router.Escape(stream.VHost) + "/" + router.Escape(stream.Name)
}

func (s *Streams) routes() []Route {
	return []Route{
		{"GET", "/api/v1/streams", Tenant, here, s.list},
		{"POST", "/api/v1/streams", Administrator, here | previews, withBody(s.create)},
		{"GET", streamRoute, Tenant, atNamed, withStream(s.show)},
		{"DELETE", streamRoute, Administrator, here | previews, withStream(s.delete)},
		{"GET", streamRoute + "/lag/{reference}", Tenant, here, s.totalLag},
		{"PUT", streamRoute + "/leader", Administrator, here, withStreamAndBody(s.moveLeader)},
		{"DELETE", streamRoute + "/pin", Administrator, here, withStream(s.unpin)},
		{"GET", "/api/v1/replicas", Monitor, here, s.listLocal},
	}
}

// list returns the streams that the user may see, ordered by virtual host and name.
func (s *Streams) list(r *Request) (any, error) {
	vhosts, err := r.VHosts()
	if err != nil {
		return nil, err
	}
	var list []*catalog.Stream
	for _, v := range vhosts {
		list = slices.AppendSeq(list, r.View.StreamsOf(v.Name))
	}
	if err := r.Reserve(len(list) * StreamBytes); err != nil {
		return nil, err
	}
	return s.Describe(r, list), nil
}

func (s *Streams) create(r *Request, body CreateStream) (any, error) {
	if strings.ContainsAny(body.Name, "\r\n") { // the catalog would drop it, as RabbitMQ's clients expect
		return nil, fmt.Errorf("%w: the name %q has a line break", catalog.ErrBadArgument, body.Name)
	}
	vhost := cmp.Or(body.VHost, "/")
	arguments, err := parseArguments(body.Arguments)
	if err != nil {
		return nil, err
	}
	if err := checkNewStream(r.View, vhost, body.Name); err != nil {
		return nil, err
	}
	if r.DryRun {
		trial := s.trialStream(vhost, body.Name, arguments)
		return nil, r.previewCreation(body.Name, &catalog.CreateStreams{Streams: []catalog.NewStream{trial}}, trial)
	}
	err = s.cluster.CreateStream(r.Context(), cluster.CreateStream{
		VHost: vhost, Name: body.Name, Arguments: arguments, Creator: r.User, Packing: catalog.TopicPacking(arguments, catalog.KafkaConfigs{}),
	})
	stream, missing := findStream(s.cluster.View(), vhost, body.Name) // somebody may have deleted it again
	if errors.Is(err, catalog.ErrStreamDiffers) && missing == nil {
		var texts []string
		for _, d := range Differences(stream.Arguments.Map(), arguments.Map()) {
			texts = append(texts, d.String())
		}
		err = fmt.Errorf("%w: %s", err, strings.Join(texts, "; "))
	}
	if err := cmp.Or(err, missing); err != nil {
		return nil, err
	}
	if err := keepDeclared(r, s.cluster, stream); err != nil {
		return nil, err
	}
	if stream, err = findStream(r.View, vhost, body.Name); err != nil {
		return nil, err
	}
	r.note(creationFindings(r.View, body.Name, stream)...)
	return Reply{http.StatusCreated, s.describeLocally(stream)}, nil
}

// parseArguments also keeps the arguments that have no effect.
func parseArguments(given map[string]string) (catalog.Arguments, error) {
	arguments, err := catalog.ParseArguments(given)
	if err != nil {
		return arguments, err
	}
	return arguments.WithOthers(arguments.OthersIn(given))
}

// Difference is an argument in which an existing stream differs from a request to create
// it. An empty value means that the argument is not set.
type Difference struct{ Argument, There, Asked string }

func (d Difference) String() string {
	return fmt.Sprintf("%s is %s, asked for is %s", d.Argument, cmp.Or(d.There, "not set"), cmp.Or(d.Asked, "none"))
}

// Differences compares a stream's arguments with the requested ones. Like the catalog, it ignores compression.type.
func Differences(there, asked map[string]string) (list []Difference) {
	all := maps.Clone(there)
	maps.Copy(all, asked)
	delete(all, catalog.KeyCompression)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if there[key] != asked[key] {
			list = append(list, Difference{key, there[key], asked[key]})
		}
	}
	return list
}

func (s *Streams) show(r *Request, stream *catalog.Stream) (any, error) {
	if r.forThisReplica() {
		return s.describeLocally(stream), nil
	}
	out := s.Describe(r, []*catalog.Stream{stream})[0]
	out.DeletedSuperStream = completable(r.View, stream.VHost, stream.FormerPartitions)
	return out, nil
}

func (s *Streams) delete(r *Request, stream *catalog.Stream) (any, error) {
	finality, err := r.finality()
	if err == nil {
		err = r.CheckDeletion(stream)
	}
	if err != nil {
		return nil, err
	}
	return nil, r.erased(finality, s.cluster.DeleteStream(r.Context(), stream.VHost, stream.Name, finality))
}

// moveLeader answers once the requested node leads the stream and the catalog records it as the operator's choice.
func (s *Streams) moveLeader(r *Request, stream *catalog.Stream, body LeaderRequest) (any, error) {
	if body.Node == "" {
		return nil, fmt.Errorf("%w: name the node", catalog.ErrBadArgument)
	}
	if err := s.cluster.MoveLeader(r.Context(), stream.Incarnation, protocol.NodeID(body.Node)); err != nil {
		return nil, err
	}
	if err := s.cluster.PinLeader(r.Context(), stream.Incarnation, protocol.NodeID(body.Node)); err != nil {
		return nil, fmt.Errorf("the leader has moved, but may not be pinned: %w", err)
	}
	stream, err := findStream(s.cluster.View(), stream.VHost, stream.Name)
	if err != nil {
		return nil, err
	}
	return s.Describe(r, []*catalog.Stream{stream})[0], nil
}

func (s *Streams) unpin(r *Request, stream *catalog.Stream) (any, error) {
	return nil, s.cluster.PinLeader(r.Context(), stream.Incarnation, "")
}

// listLocal lists the replicas on this node. With ?leading=true it lists only leaders, and with ?incarnation= only those streams.
func (s *Streams) listLocal(r *Request) (any, error) {
	list := []localReplica{}
	leading := r.Query("leading") == "true"
	only := r.URL.Query()["incarnation"]
	for stream := range r.View.Streams() {
		if leading && string(stream.Leader.Node) != s.peers.self {
			continue
		}
		if only != nil && !slices.Contains(only, stream.Incarnation.String()) {
			continue
		}
		if stats, err := s.local.Stats(stream.Incarnation); err == nil {
			list = append(list, localReplica{stream.Incarnation.String(), stats})
		}
	}
	return list, nil
}

// Describe returns streams with their leaders' stats. It asks each leading node once.
func (s *Streams) Describe(r *Request, streams []*catalog.Stream) []Stream {
	list := make([]Stream, len(streams))
	var leaders []string
	for i, stream := range streams {
		list[i] = s.describeLocally(stream)
		if node := list[i].Leader; node != "" && node != s.peers.self && !slices.Contains(leaders, node) {
			leaders = append(leaders, node)
		}
	}
	leading := leadingReplicas
	if len(list) <= namedReplicasMax {
		for i := range list {
			leading += "&incarnation=" + list[i].Incarnation
		}
	}
	answers := inParallel(leaders, func(node string) (map[string]*LogStats, error) { return s.statsAt(r, node, streams, leading) })
	for i := range list {
		out := &list[i]
		at := slices.Index(leaders, out.Leader)
		if at < 0 {
			continue
		}
		if stats := answers[at].value[out.Incarnation]; stats != nil {
			out.LogStats = *stats
			out.StatsOf = out.Leader
			out.Unknown = ""
		} else if out.StatsOf == "" && answers[at].err != nil {
			out.Unknown = answers[at].err.Error()
		}
	}
	return list
}

// namedReplicasMax is up to how many streams a request names, so that one topic does not cost the stats of all.
const namedReplicasMax = 100

// The lists of a node's replicas.
const (
	allReplicas     = "/api/v1/replicas"
	leadingReplicas = allReplicas + "?leading=true"
)

// statsAt fetches stats from a node, by incarnation. For a single stream it avoids the list.
func (s *Streams) statsAt(r *Request, node string, streams []*catalog.Stream, listPath string) (map[string]*LogStats, error) {
	if len(streams) == 1 {
		one, err := fetch[Stream](s.peers, r, node, streamPath(streams[0]))
		if err != nil || one.StatsOf == "" {
			return nil, err
		}
		return map[string]*LogStats{one.Incarnation: &one.LogStats}, nil
	}
	list, err := fetch[[]localReplica](s.peers, r, node, listPath)
	stats := make(map[string]*LogStats, len(list))
	for i := range list {
		stats[list[i].Incarnation] = &list[i].LogStats
	}
	return stats, err
}

// describeLocally joins the catalog's entry with the stats of the replica on this node.
func (s *Streams) describeLocally(stream *catalog.Stream) Stream {
	out := Stream{
		VHost: stream.VHost, Name: stream.Name, Incarnation: stream.Incarnation.String(), Created: timeOf(stream.Created), Creator: stream.Creator,
		Arguments: stream.InForce().Map(), Sources: stream.Retention().Sources(), OtherArguments: stream.Arguments.OtherValues(),
		KafkaConfigs: stream.Kafka.Map(), Compact: stream.IsCompact(), KeepsAllRecords: stream.KeepsAllRecords(), PacksBatches: stream.PacksBatches(),
		Leader: string(stream.Leader.Node), Pinned: string(stream.Pinned), Epoch: uint64(stream.Epoch), Replicas: replicaNodes(stream),
		Restoring: stream.Restoring(), Mirror: stream.Mirrored(), WantedReplicas: stream.WantedCopies(),
		MissingReplicas: missingReplicas(stream, s.cluster.View().StayingNodes()), KeepsAtLeast: stream.Retention().BytesFloor,
	}
	out.LeaderDown = out.Leader != "" && s.peers.checkUp(out.Leader) != nil
	if _, from := stream.Compression(); from != (catalog.Source{Kind: catalog.ByArgument}) {
		out.CompressionSource = from
	}
	if out.CompressionSource.Kind == catalog.ByDefault { // nobody has asked for it
		delete(out.Arguments, catalog.KeyCompression)
	}
	switch stats, err := s.local.Stats(stream.Incarnation); {
	case err == nil:
		out.LogStats = stats
		out.StatsOf = s.peers.self
	case out.Leader == "":
		out.Unknown = ErrNotLed.Error()
	default:
		out.Unknown = err.Error()
	}
	return out
}

func replicaNodes(stream *catalog.Stream) []string {
	nodes := make([]string, len(stream.Replicas))
	for i, r := range stream.Replicas {
		nodes[i] = string(r.Node)
	}
	return nodes
}
