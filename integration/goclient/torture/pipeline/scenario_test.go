package pipeline

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/check"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/integration/rig"
)

// scenario is a pipeline, and the site to which its address leads.
type scenario struct {
	*Pipeline
	t     *testing.T
	front *harness.Balancer
	site  *site
}

// site is a cluster. Commands go to its first node.
type site struct {
	rig.Site
	cluster *harness.Cluster
	network *harness.Network
}

func startScenario(t *testing.T, nodes int, args ...string) *scenario {
	recorder, err := history.NewRecorder(t.TempDir())
	harness.Must(t, err)
	t.Cleanup(func() { harness.Must(t, recorder.Close()) })
	s := &scenario{t: t, front: NewBalancer(t)}
	s.moveTo(s.newSite(nodes, args...))
	s.Pipeline = Start(t, s.front, s.site.Node, recorder)
	return s
}

func (s *scenario) newSite(nodes int, args ...string) *site {
	cluster, network := harness.PreparePartitionable(s.t, nodes, args...)
	network.Link.SetRoundTrip(2 * Latency)
	cluster.StartAdvertising(s.front)
	return &site{Site: rig.Site{T: s.t, Node: cluster.Nodes[0]}, cluster: cluster, network: network}
}

// moveTo points the programs' address at a site.
func (s *scenario) moveTo(to *site) {
	s.site = to
	s.front.Route(to.cluster.Nodes...)
}

func (s *scenario) finish() check.PipelineResult {
	s.t.Helper()
	result := s.Finish()
	s.t.Logf("FIGURE %s: %v", s.t.Name(), result)
	return result
}

func (s *site) describe(stream string) admin.Stream {
	return rig.GetJSON[admin.Stream](s.T, s.Node, "/api/v1/streams/%2F/"+stream)
}

// await waits until each of some streams meets a condition.
func (s *site) await(what string, streams []string, is func(admin.Stream) bool) {
	s.T.Helper()
	for _, stream := range streams {
		rig.Within(s.T, stream+" "+what, timeout, func() bool { return is(s.describe(stream)) })
	}
}

// awaitNew waits until each of some streams has a new message, and returns their earlier ends.
func (s *site) awaitNew(streams ...string) (ends map[string]uint64) {
	s.T.Helper()
	ends = map[string]uint64{}
	for _, stream := range streams {
		ends[stream] = s.describe(stream).NextOffset
	}
	s.await("has new messages", streams, func(now admin.Stream) bool { return now.NextOffset > ends[now.Name] })
	return ends
}

// publish writes a document of the test's own. Every sink processes it, and the rule ignores it.
func (s *site) publish(stream, padding string) history.Order {
	order := history.Order{Publisher: "test", Created: time.Now().UnixNano(), Region: regions[0]}
	s.Publish(s.T, stream, client.WrapData(nil, encode(document{Order: order, Padding: padding})))
	return order
}

func bucketArgs(folder string) []string {
	return []string{"--bucket-url", "file://" + folder, "--bucket-interval", "1s", "--bucket-uploads-per-second", "50"}
}

// lead makes a node the leader of some streams.
func (s *site) lead(n *harness.Node, streams ...string) {
	s.T.Helper()
	for _, stream := range streams {
		rig.Retry(s.T, timeout, func() error {
			return s.Call("PUT", "/api/v1/streams/%2F/"+stream+"/leader", admin.LeaderRequest{Node: n.Name}, nil)
		})
	}
}

const (
	feed             = "dr"
	standbyRoundTrip = 40 * time.Millisecond
)

// newStandby starts a second site, and adds the user of its feed to the first.
func (s *scenario) newStandby(nodes int) *site {
	s.site.Run("user add mover --tags administrator")
	return s.newSite(nodes)
}

// follow mirrors all of a distant site, and returns the line to it once the mirrors are level.
func (s *site) follow(source *site, flags ...string) *harness.Link {
	s.T.Helper()
	line := new(harness.Link)
	line.SetRoundTrip(standbyRoundTrip)
	s.Run("mirror create "+feed+" --all --from-http http://mover@"+line.Proxy(s.T, strings.TrimPrefix(source.HTTP, "http://")), flags...)
	s.Run("mirror status --wait", feed)
	return line
}
