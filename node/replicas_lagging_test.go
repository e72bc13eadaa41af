package node

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestDelays_refusesBadReports(t *testing.T) {
	d := delays{self: "n1", view: catalog.New, setObstacles: func(o broker.Obstacles) { t.Errorf("the broker got %v", o) }}
	for _, body := range []string{
		``, `null`, `[]`, `{"from":"n2","behind":{"n3":["no stream"]}}`, `{"from":"stranger","behind":{"n1":["0000000000000001"]}}`,
		`{"from":"n2","stuck":["no stream"]}`, `{"from":"n2","slow":7}`,
	} {
		if _, err := d.serve(t.Context(), methodBehind, []byte(body)); err == nil {
			t.Errorf("%q is accepted", body)
		}
	}
}

// idleLeaders are replicas without work.
type idleLeaders struct {
	leads   func() bool
	givenUp atomic.Bool
}

func (*idleLeaders) Progress() []replication.LeaderProgress { return nil }
func (l *idleLeaders) Leads(chunk.Incarnation) bool         { return l.leads() }
func (l *idleLeaders) GiveUp(stuck []chunk.Incarnation)     { l.givenUp.Store(len(stuck) > 0) }

// threeReplicas returns a catalog with one stream, which n1 leads.
func threeReplicas(t *testing.T) (*catalog.State, *catalog.Stream) {
	view, nodes := catalog.New(), []protocol.NodeID{"n1", "n2", "n3"}
	do := func(body catalog.Body) { view, _, _ = view.Do(catalog.Command{Body: body}) }
	for _, id := range nodes {
		do(&catalog.PutNode{ID: id, Version: "0.3.0"})
	}
	do(view.Raise())
	do(&catalog.CreateVHost{Name: "/"})
	do(&catalog.CreateStreams{Streams: []catalog.NewStream{{VHost: "/", Name: "s", Incarnation: 1, Replicas: nodes}}})
	s, _ := view.Incarnation(1)
	do(&catalog.AssignLeaders{Leaders: []catalog.Assign{{Stream: 1, Epoch: s.Epoch, Node: "n1", Run: 1, ConfigVersion: s.ConfigVersion}}})
	if s, _ = view.Incarnation(1); !s.Led() {
		t.Fatal("the stream has no leader")
	}
	return view, s
}

// Each row has a letter for each second. The leader of an idle stream is cut off from all (x), from
// the stream's majority (m) or from one follower (f). Or it was deposed, and misses the news (d). The
// node then serves the stream (.), refuses its publishers (r), or is cut off (C).
func TestDelays_followTheLinks(t *testing.T) {
	for _, row := range []struct{ name, faults, want string }{
		{"a cut stays, and heals", "..xxxxxxxxxxxxxxxx..", "......CCCCCCCCCCCC.."},
		{"short cuts", "xxxx.xxxx.xxxx.xxxx.", "...................."},
		{"a follower is dead", "ffffffffff", ".........."},
		{"the majority is dead", "mmmmmmmmff", "....rrrr.."},
		{"deposed", "dddddddd..", "....CCCC.."},
	} {
		synctest.Test(t, func(t *testing.T) {
			view, stream := threeReplicas(t)
			began := time.Now()
			is := func(faults string) bool {
				second := int((time.Since(began) - 1) / time.Second)
				return strings.Contains(faults, row.faults[second:second+1])
			}
			var here, there atomic.Pointer[broker.Obstacles]
			there.Store(&broker.Obstacles{})
			var sent atomic.Int64
			other := &delays{
				self: "n2", view: func() *catalog.State { return view }, up: func(protocol.NodeID) bool { return true },
				setObstacles: func(o broker.Obstacles) { there.Store(&o) }, reports: map[protocol.NodeID]behindReport{},
			}
			replicas := &idleLeaders{leads: func() bool { return !is("d") }}
			d := &delays{
				self: "n1", view: other.view, replicas: replicas, reports: map[protocol.NodeID]behindReport{},
				held: func(time.Duration) []chunk.Incarnation { return nil },
				up:   func(n protocol.NodeID) bool { return n == "n1" || !is("xm") && (n == "n2" || !is("fd")) },
				contact: func() time.Duration {
					if is("xd") {
						return time.Second
					}
					return 0
				},
				send: func(ctx context.Context, to protocol.NodeID, method uint16, body []byte) ([]byte, error) {
					sent.Add(1)
					var report behindReport
					if err := json.Unmarshal(body, &report); err == nil && to == "n2" {
						other.take(report)
					}
					return nil, nil
				},
				setObstacles: func(o broker.Obstacles) { here.Store(&o) },
			}
			go d.run(t.Context())
			got := ""
			for second := range len(row.faults) {
				time.Sleep(time.Second)
				synctest.Wait()
				service := here.Load().Service("n1", stream)
				got += map[broker.Service]string{
					{}: ".", {Refuses: true}: "r", {Refuses: true, PublishersMove: true, CutOff: true}: "C",
				}[service]
				_, named := d.stuckStreams()
				at := fmt.Sprint(row.name, ", second ", second)
				if replicas.givenUp.Load() != service.Refuses || slices.Contains(named, "s") != service.Refuses {
					t.Errorf("%s: %+v, given up %v, named %q", at, service, replicas.givenUp.Load(), named)
				}
				if d.up("n2") && there.Load().Service("n2", stream).Refuses != service.Refuses {
					t.Errorf("%s: n2 knows %+v", at, there.Load())
				}
			}
			if got != row.want {
				t.Errorf("%s:\n got %s\nwant %s", row.name, got, row.want)
			}
			if strings.Trim(row.want, ".") == "" && sent.Load() > 0 {
				t.Errorf("%s: %d reports of nothing", row.name, sent.Load())
			}
		})
	}
}

// Status may ask any node, and the blocked connection may be on a node that does not lead the stream.
func TestDelays_shareHeldStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view, stream := threeReplicas(t)
		var known atomic.Pointer[broker.Obstacles]
		var blocked atomic.Bool
		other := &delays{
			self: "n3", view: func() *catalog.State { return view }, up: func(protocol.NodeID) bool { return true },
			setObstacles: func(o broker.Obstacles) { known.Store(&o) }, reports: map[protocol.NodeID]behindReport{},
		}
		d := &delays{
			self: "n2", view: other.view, up: other.up, replicas: &idleLeaders{}, reports: map[protocol.NodeID]behindReport{},
			contact: func() time.Duration { return 0 }, setObstacles: func(broker.Obstacles) {},
			held: func(time.Duration) []chunk.Incarnation {
				if blocked.Load() {
					return []chunk.Incarnation{stream.Incarnation}
				}
				return nil
			},
			send: func(ctx context.Context, _ protocol.NodeID, method uint16, body []byte) ([]byte, error) {
				return other.serve(ctx, method, body)
			},
		}
		go d.run(t.Context())
		for _, want := range []bool{true, false} {
			blocked.Store(want)
			time.Sleep(replication.LookEvery)
			synctest.Wait()
			if o := known.Load(); o == nil || slices.Contains(o.Held["n2"], stream.Incarnation) != want || !o.None() {
				t.Errorf("blocked is %v, and n3 knows %+v", want, o)
			}
		}
	})
}
