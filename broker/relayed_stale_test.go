package broker_test

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

func (m *mesh) setReadiness(to replication.Readiness, nodes ...string) {
	for _, node := range nodes {
		r := m.replica(node)
		r.mu.Lock()
		r.readiness = to
		r.mu.Unlock()
	}
}

// A new consumer reads a stale replica only if no other answers, and then the most advanced one (C8). n2 has missed
// the last messages, and n1 leads.
func TestRelayed_avoidsStaleReplicas(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name, at    string
		stale, dead []string
		source      string
		messages    int
	}{
		{"the local one", "n2", []string{"n2"}, nil, "n3", 20},
		{"both followers", "n2", []string{"n2", "n3"}, nil, "n1", 20},
		{"both, from afar", "n4", []string{"n2", "n3"}, nil, "n1", 20},
		{"during an election", "n2", []string{"n2", "n3"}, []string{"n1"}, "n3", 20},
		{"during an election, from afar", "n4", []string{"n2", "n3"}, []string{"n1"}, "n3", 20},
		{"during an election, at the best one", "n3", []string{"n2", "n3"}, []string{"n1"}, "n3", 20},
		{"the only one left", "n2", []string{"n2"}, []string{"n1", "n3"}, "n2", 10},
		{"the only one left, from afar", "n4", []string{"n2"}, []string{"n1", "n3"}, "n2", 10},
	} {
		t.Run(row.name, func(t *testing.T) {
			inMesh(t, nil, func(t *testing.T, m *mesh) {
				m.append(10, 8)
				m.append(10, 8, "n2")
				m.setReadiness(replication.Stale, row.stale...)
				m.cut(row.at, row.dead...)
				c := m.nodes[row.at].consume()
				c.wantUpTo(row.messages)
				m.nodes[row.at].wantSource(row.source)
			})
		})
	}
}

// An election moves no consumer, but a refill does, until it is over.
func TestRelayed_leavesAnIncompleteReplica(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"n2", "n4"} {
		t.Run(at, func(t *testing.T) {
			inMesh(t, nil, func(t *testing.T, m *mesh) {
				m.append(10, 8)
				c := m.nodes[at].consume()
				for _, step := range []struct {
					readiness replication.Readiness
					sources   []string
				}{{replication.Stale, []string{"n2"}}, {replication.Incomplete, []string{"n1", "n3"}}, {replication.Ready, []string{"n2"}}} {
					c.wantAll()
					m.setReadiness(step.readiness, "n2")
					time.Sleep(7 * time.Second)
					m.append(2, 8)
					m.nodes[at].wantSource(step.sources...)
				}
				c.wantAll()
			})
		})
	}
}

func (m *mesh) makeCompact() {
	m.catalog.do(m.t, &catalog.SetKafkaConfigs{VHost: "/", ConfigsFirst: true, Changes: []catalog.KafkaConfigsChange{{
		Streams: []chunk.Incarnation{m.stream().Incarnation}, Cleaning: true,
		To: catalog.KafkaConfigs{Text: `{"cleanup.policy":"compact"}`, Cleanup: catalog.CleanupCompact},
	}}})
	if !m.stream().Cleaned() {
		m.t.Fatal("the stream is not cleaned")
	}
}

// A node that is cut off can't know which of its values are deleted, even if it believes that it leads (C9).
func TestCompact_noReaderStartsWithoutAConfirmedLeader(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"n1", "n2"} {
		t.Run(at, func(t *testing.T) {
			inMesh(t, nil, func(t *testing.T, m *mesh) {
				m.append(10, 8)
				m.makeCompact()
				earlier := m.nodes[at].consume()
				m.cut("n1", "n2", "n3")
				leader := m.replica("n1")
				leader.mu.Lock()
				leader.deposed = true
				leader.mu.Unlock()
				for _, from := range []wire.OffsetSpec{first, wire.FromOffset(2), {Type: wire.OffsetLast}} {
					if code := m.nodes[at].open(t).subscribe(0, "s", from, 2); code != wire.CodeStreamNotAvailable {
						t.Errorf("a start at %+v gets %s", from, code)
					}
				}
				earlier.wantAll()
			})
		})
	}
}

// n2 does not know that it lags. Its new readers wait for what the leader had committed, but not for more.
func TestCompact_aReaderWaitsUntilItsSourceIsCurrent(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"n2", "n4"} {
		t.Run(at, func(t *testing.T) {
			inMesh(t, nil, func(t *testing.T, m *mesh) {
				m.append(10, 8)
				m.makeCompact()
				m.append(5, 8, "n2")
				c := m.nodes[at].consume()
				m.nodes[at].wantSource("n2")
				c.stream.wantSilence()
				c.amqp.wantSilence()
				m.fillReplica(m.replica("n2"), 10)
				m.append(5, 8, "n2")
				c.wantUpTo(15)
			})
		})
	}
}

// A reader that loses its source takes no replica that lacks what was committed when it began.
func TestCompact_aReaderTakesNoOlderSource(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"n2", "n4"} {
		t.Run(at, func(t *testing.T) {
			inMesh(t, nil, func(t *testing.T, m *mesh) {
				m.append(10, 8)
				m.makeCompact()
				m.append(5, 8, "n2")
				m.setReadiness(replication.Stale, "n2")
				m.nodes[at].consume().wantAll()
				m.cut(at, "n1", "n3")
				time.Sleep(2 * time.Second)
				m.nodes[at].wantSource("")
				m.fillReplica(m.replica("n2"), 10)
				time.Sleep(2 * time.Second)
				m.nodes[at].wantSource("n2")
			})
		})
	}
}

// A follower that is a little behind must not refuse a consumer whose start has to be stored.
func TestCompact_aNamedConsumerStartsAtATimeOnAFollowerThatLags(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(10, 8)
		m.makeCompact()
		m.append(1, 8, "n2")
		p := m.nodes["n2"].openAMQP(t)
		p.consume("s", "app", 1, "x-stream-offset", "100Y", automaticTracking, true)
		m.fillReplica(m.replica("n2"), 10)
		if got := p.delivery().offset; got != 0 {
			t.Errorf("it starts at %d", got)
		}
	})
}

// A ConsumerLog fetches a damaged chunk from any other replica. One that lacks what the reader needs must refuse it.
func TestCompact_noChunkComesFromAnOlderReplica(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(400, 4000)
		m.makeCompact()
		m.append(5, 8, "n2")
		m.damage("n3", 20)
		c := m.nodes["n3"].consume()
		m.cut("n3", "n1")
		c.wantUpTo(20)
		c.stream.wantSilence()
		m.fillReplica(m.replica("n2"), 400)
		c.wantAll()
	})
}

// A Kafka reader that waits for its source must not take the records there for missing ones, and skip them.
func TestCompact_aFetchWaitsAndSkipsNothing(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"n2", "n4"} {
		t.Run(at, func(t *testing.T) {
			inMesh(t, nil, func(t *testing.T, m *mesh) {
				m.append(10, 8)
				m.makeCompact()
				m.append(5, 8, "n2")
				p := m.nodes[at].openKafka(t)
				for range 3 {
					if got, err := p.fetch(1 << 20); err != nil || p.next != 0 {
						t.Fatalf("an outdated replica gives %v, %v, and moves the reader to %d", got, err, p.next)
					}
				}
				m.fillReplica(m.replica("n2"), 10)
				if got, err := p.fetch(1 << 20); err != nil || len(got) != 15 {
					t.Errorf("got %v, %v", got, err)
				}
			})
		})
	}
}

// A reader that waits for a source which can't catch up must look for another node.
func TestCompact_aWaitingReaderLeavesAStuckNode(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(10, 8)
		m.makeCompact()
		m.append(5, 8, "n2")
		n := m.nodes["n2"]
		c := n.consume()
		k := n.openKafka(t)
		if got, err := k.fetch(1 << 20); len(got) > 0 || err != nil {
			t.Fatalf("got %v, %v", got, err)
		}
		m.cut("n2", "n1", "n3")
		m.behind("n2")
		if _, err := k.fetch(1 << 20); !errors.Is(err, kerr.NotLeaderForPartition) || k.next != 0 {
			t.Errorf("a Fetch gets %v, and moves on to %d", err, k.next)
		}
		for range 10 {
			time.Sleep(time.Second)
			m.behind("n2")
		}
		c.stream.SetDeadline(peerDeadline())
		c.stream.await(wire.KeyMetadataUpdate)
		want[*amqp091.ConnectionClose](c.amqp)
	})
}

// A recovery may give up the messages that a reader waits for.
func TestCompact_aRecoveryEndsTheWait(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(10, 8)
		m.makeCompact()
		m.append(5, 8, "n2")
		c := m.nodes["n2"].consume()
		m.cut("n2", "n1", "n3")
		s := m.stream()
		m.catalog.do(t, &catalog.RecoverStreams{Streams: []catalog.Recovery{{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion, From: "n2"}}})
		c.wantUpTo(10)
	})
}

// After a recovery from another node, nothing keeps a waiting reader from its outdated copy. So it must be told.
func TestCompact_aRecoveryElsewhereEndsTheReader(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(10, 8)
		m.makeCompact()
		m.append(5, 8, "n2")
		n := m.nodes["n2"]
		c := n.consume()
		k := n.openKafka(t)
		if got, err := k.fetch(1 << 20); len(got) > 0 || err != nil {
			t.Fatalf("got %v, %v", got, err)
		}
		m.cut("n2", "n1", "n3")
		s := m.stream()
		m.catalog.do(t, &catalog.RecoverStreams{Streams: []catalog.Recovery{{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion, From: "n1"}}})
		time.Sleep(2 * time.Second)
		if got, err := k.fetch(1 << 20); len(got) > 0 || k.next != 0 {
			t.Errorf("a Fetch gets %v and %v, and moves on to %d", got, err, k.next)
		}
		c.stream.SetDeadline(peerDeadline())
		c.stream.await(wire.KeyMetadataUpdate)
		want[*amqp091.ConnectionClose](c.amqp)
	})
}
