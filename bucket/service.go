// Package bucket connects a node with the bucket to which its cluster saves streams, for continuous backup and
// tiered storage.
//
// It gives package saving the node's replicas and metadata, and serves the calls below /api/v1/bucket.
// Package history reads what has left the disks, package objects reaches the store, and package layout
// names the objects. FORMAT.md has the keys and the invariants.
//
// Without bucket.url, a node makes no request.
package bucket

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/bucket/history"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// uploadsPart is the share of bucket.memory that uploads may use. Readers of the messages that
	// only the bucket has get the rest.
	uploadsPart = 4
	// deletionTimeout is how long a deletion waits for its streams to be saved. Clients give up after about 10 s.
	deletionTimeout = 3 * time.Second
)

// Open checks the settings. It makes no request, and returns nil without bucket.url.
func Open(c *config.Bucket) (*objects.Client, error) {
	if c.URL == "" {
		return nil, nil
	}
	return objects.Open(objects.Config{URL: c.URL, Endpoint: c.Endpoint, Region: c.Region, CA: c.CA, Credentials: c.Credentials, Encryption: c.Encryption})
}

// Service is one node's share of saving, with its calls.
type Service struct {
	parts  admin.Parts
	peers  *admin.Peers
	store  *objects.Client // nil without bucket.url
	saving *saving.Service
	past   *history.Service

	lifecycle lifecycleWatch
	sharing   sharingWatch
}

// NewHistory returns the service that reads old messages from the bucket. store comes from Open, and may be nil. The
// service gets the share of memoryBytes that uploads don't use.
func NewHistory(ctx context.Context, c history.Config, store *objects.Client, memoryBytes int64) *history.Service {
	c.MemoryBytes = memoryBytes - memoryBytes/uploadsPart
	if store != nil {
		c.Store = store
	}
	return history.New(ctx, c)
}

// New adds the calls to a server that is not serving yet. store comes from Open.
func New(server *admin.Server, parts admin.Parts, store *objects.Client, past *history.Service, memoryBytes int64) *Service {
	settings := &parts.Config.Bucket
	replicas := parts.Replicas.Running
	parts.Log = parts.Log.ResetNamed("bucket")
	c := saving.Config{
		Streams: settings.Streams, Interval: settings.Interval, KeepDeleted: settings.KeepDeleted, UploadsPerSecond: float64(settings.UploadsPerSecond),
		Buffers: int(memoryBytes / uploadsPart / saving.PartBytes), Metadata: parts.Cluster, Describe: backup.DescriptionOf, Manifest: manifestOf, Logger: parts.Log,
		Now: func() chunk.Timestamp { return chunk.Timestamp(replicas.Time().UnixMilli()) },
		Log: func(i chunk.Incarnation) saving.Log {
			if replica, runs := replicas.Replica(i); runs {
				return replicaLog{replica}
			}
			return nil
		},
	}
	if store != nil {
		c.Store = store
		c.URL = store.Location.String()
	}
	s := &Service{parts: parts, peers: server.Peers, store: store, past: past}
	if store != nil && store.Location.Bucket != "" {
		s.lifecycle = lifecycleWatch{store: store, view: parts.Cluster.View, interval: settings.Interval}
	}
	if warning := s.endpointWarning(); warning != "" {
		parts.Log.Warn(warning)
	}
	c.Lags = s.lags
	s.saving = saving.New(c)
	s.extend(server)
	s.extendForTakeOver(server)
	return s
}

// endpointWarning explains why AWS_ENDPOINT_URL has no effect, or returns "". A variable that is meant for
// other programs must not redirect a cluster that saves to Amazon.
func (s *Service) endpointWarning() string {
	if s.store == nil || s.store.Location.Bucket == "" || s.parts.Config.Bucket.Endpoint != "" || objects.EnvironmentEndpoint(os.Getenv) == "" {
		return ""
	}
	return `the node uploads to Amazon although AWS_ENDPOINT_URL is set; bucket.endpoint = "env" follows that variable`
}

// Run saves streams until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var group sync.WaitGroup
	group.Go(func() { s.past.Run(ctx) })
	group.Go(func() { (&expirer{parts: &s.parts, past: s.past, saving: s.saving}).run(ctx) })
	group.Go(func() { s.lifecycle.run(ctx) })
	group.Go(func() { s.recoverOffsets(ctx) })
	if isFolder := s.store != nil && s.store.Location.Bucket == ""; isFolder && s.parts.Config.Clustered() {
		group.Go(func() { s.sharing.run(ctx, s.parts.Config.Bucket.Interval/2, s.saving.FindLease) })
	}
	s.saving.Run(ctx)
	group.Wait()
	if s.store != nil {
		s.store.Close()
	}
}

// SaveLast saves what has changed before the node stops. The stop goes on if that fails.
func (s *Service) SaveLast(ctx context.Context) { s.saving.SaveLast(ctx) }

// HoldsLease reports whether the cluster holds a fresh lease on the folder; see saving.Service.HoldsLease.
func (s *Service) HoldsLease() bool { return s.saving.HoldsLease() }

func manifestOf(view *catalog.State) (_ *archive.Manifest, err error) {
	m := &archive.Manifest{Version: archive.Version3, Streams: []archive.Entry{}}
	for s := range view.Streams() {
		if s.Saved() && s.StaysOnDisk() { // release 0.10 would overlook its generations
			m.Version = archive.Version5
		}
		switch {
		case s.Restoring() && !s.Origin.AwaitsOffsets:
			m.Skipped = append(m.Skipped, archive.Skipped{VHost: s.VHost, Name: s.Name, Reason: layout.ReasonRestoring})
		case !s.Saved():
			m.Skipped = append(m.Skipped, archive.Skipped{VHost: s.VHost, Name: s.Name, Reason: "it was not uploaded to the bucket"})
		default:
			m.Streams = append(m.Streams, archive.Entry{VHost: s.VHost, Name: s.Name, Incarnation: s.Incarnation, MayLack: s.Stored.Halt})
		}
	}
	file := definitions.Export(view)
	m.Version = max(m.Version, plan.VersionOf(file))
	m.Definitions, err = json.Marshal(file)
	return m, err
}

// SaveFirst has the leaders save streams that are about to be deleted. The deletion goes on if that fails. Only
// a deletion without undelete is refused, and only while saving is about to begin. Errors: catalog.ErrUnsafe.
func (s *Service) SaveFirst(ctx context.Context, streams []*catalog.Stream, f cluster.Finality) error {
	ctx, cancel := context.WithTimeout(ctx, deletionTimeout)
	defer cancel()
	byLeader := map[string][]chunk.Incarnation{}
	for _, stream := range streams {
		if stream.Led() && s.parts.Cluster.Up(stream.Leader.Node) {
			byLeader[string(stream.Leader.Node)] = append(byLeader[string(stream.Leader.Node)], stream.Incarnation)
		}
	}
	var group sync.WaitGroup
	var early atomic.Bool
	for node, led := range byLeader {
		group.Go(func() {
			answer, err := admin.Post[flushAnswer](ctx, s.peers, node, flushPath, "", led)
			if why := cmp.Or(admin.ErrorText(err), answer.Error); answer.Starting && f == cluster.ForGood {
				early.Store(true)
			} else if why != "" {
				s.parts.Log.Warn("streams are deleted although the bucket lacks their last changes", "leader", node, "streams", len(led), "error", why)
			}
		})
	}
	group.Wait()
	if early.Load() {
		return fmt.Errorf("%w: the bucket lacks the last changes, because uploads have not begun since the start; try again in "+
			"two minutes, or delete without --now", catalog.ErrUnsafe)
	}
	return nil
}

// flushAnswer is a leader's answer to SaveFirst.
type flushAnswer struct {
	Error    string `json:"error,omitempty"`
	Starting bool   `json:"starting,omitempty"`
}

// lags asks all running nodes how far the uploads of their streams are behind.
func (s *Service) lags(ctx context.Context) []saving.Lag {
	// Without an answer, the lease keeps its older values.
	lags, _ := backup.AskEach(&s.parts, backup.Members(s.parts.Cluster.View()), func(node string) ([]saving.Lag, error) {
		return admin.Post[[]saving.Lag](ctx, s.peers, node, lagsPath, "", nil)
	})
	return slices.Concat(lags...)
}

// Health returns the bucket's part of the node's health. It never waits. It returns nil unless the node or its
// cluster has a bucket.
func (s *Service) Health() *admin.BucketHealth {
	view := s.parts.Cluster.View()
	b := view.Bucket()
	if b == nil && s.store == nil {
		return nil
	}
	report := s.saving.Report()
	h := &admin.BucketHealth{UnsavedStreams: len(report.Unsaved), Upkeep: admin.ErrorText(cmp.Or(report.Upkeep, s.sharing.err())), Saved: report.SavedBytes}
	for _, u := range report.Unsaved {
		h.UnsavedMS = max(h.UnsavedMS, u.For.Milliseconds())
		if u.For <= report.UnsavedMax || b == nil || b.Halt != "" { // a halt is reported as a separate problem
			continue
		}
		if stream, exists := view.Incarnation(u.Stream); exists && stream.Stored.Halt == "" {
			h.AddLate(stream.Name, u.Err)
		}
	}
	h.Tiered = s.Tiered()
	h.Expiry = s.expiryHealth(view)
	reading := s.past.Report()
	h.Unreadable = reading.Failures
	h.CacheBytes = reading.CacheBytes
	h.WaitingReaders = reading.Waiting
	if s.store != nil {
		h.Requests = map[string]uint64{}
		h.Failures = map[string]uint64{}
		for kind := range objects.Kinds {
			h.Requests[kind.String()] = s.store.Requests[kind].Load()
			h.Failures[kind.String()] = s.store.Failures[kind].Load()
		}
		h.Sent = s.store.Sent.Load()
		h.Received = s.store.Received.Load()
	}
	return h
}
