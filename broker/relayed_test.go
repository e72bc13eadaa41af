package broker_test

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// fourNodes has n4 without a replica, in the rack of n2.
var fourNodes = []string{"n1/a", "n2/b", "n3/c", "n4/b"}

// inMesh runs a parallel test on fourNodes.
func inMesh(t *testing.T, change func(*broker.Config), test func(*testing.T, *mesh)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newMesh(t, change, fourNodes...)) })
}

// Each start means the same on a node without a replica as on the leader, even if the source lags.
func TestRelayed_startsAnywhere(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(4, 8)
		m.append(6, 8, "n2")
		stamp := func(offset int64) wire.OffsetSpec {
			return wire.OffsetSpec{Type: wire.OffsetTimestamp, Timestamp: 1001 + offset}
		}
		starts := map[*peer]uint64{}
		for spec, from := range map[wire.OffsetSpec]uint64{
			first: 0, {Type: wire.OffsetLast}: 9, {Type: wire.OffsetNext}: 10, wire.FromOffset(2): 2, wire.FromOffset(7): 7,
			wire.FromOffset(500): 10, stamp(-50): 0, stamp(3): 3, stamp(8): 8, stamp(500): 10,
		} {
			for _, node := range []string{"n1", "n4"} {
				p := m.nodes[node].open(t)
				if code := p.subscribe(0, "s", spec, 100); code != wire.CodeOK {
					t.Fatalf("%+v on %s: %s", spec, node, code)
				}
				starts[p] = from
			}
		}
		time.Sleep(time.Second)
		m.fillReplica(m.replica("n2"), 4)
		m.append(1, 8)
		for p, from := range starts {
			for offset := from; offset <= 10; offset++ {
				if d := p.wantDeliver(); d.first != offset {
					t.Fatalf("a start at %d got offset %d, want %d", from, d.first, offset)
				}
			}
			p.wantSilence()
		}
	})
}

func TestRelayed_filtersGroupsAndStoredOffsets(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(6, 8)
		n := m.nodes["n4"]
		filtered := n.open(t)
		filtered.subscribe(0, "s", first, 100, "filter.0", "odd")
		for _, want := range []uint64{1, 3, 5} {
			if d := filtered.wantDeliver(); d.first != want {
				t.Fatalf("the filter let offset %d through, want %d", d.first, want)
			}
		}

		active, waiting := m.nodes["n3"].open(t), n.open(t)
		active.join(0, "s")
		active.becomes(0, true, wire.OffsetSpec{Type: wire.OffsetNext})
		waiting.join(0, "s")
		waiting.wantSilence()
		active.Close()
		waiting.becomes(0, true, wire.FromOffset(4))
		if d := waiting.wantDeliver(); d.first != 4 {
			t.Errorf("the successor begins at %d", d.first)
		}

		tracked := n.openAMQP(t)
		tracked.consume("s", "app", 1, "x-stream-offset", "first", automaticTracking, true)
		tracked.send(1, &amqp091.BasicAck{DeliveryTag: tracked.delivery().tag})
		tracked.delivery()
		tracked.cancel("app")
		tracked.consume("s", "app", 1, "x-stream-offset", "first", automaticTracking, true)
		if got := tracked.delivery().offset; got != 1 {
			t.Errorf("the consumer resumes at %d, want 1", got)
		}
	})
}

// Nothing is missing, repeated or cancelled, whatever happens to the source in the middle of a replay
// or at the tail.
func TestRelayed_outlivesItsSource(t *testing.T) {
	t.Parallel()
	far := []string{"n1", "n3"}
	for _, row := range []struct {
		name, at string
		fault    func(*mesh)
		sources  []string
	}{
		{"it dies", "n4", func(m *mesh) { m.cut("n2", "n1", "n3", "n4") }, far},
		{"it freezes", "n4", func(m *mesh) {
			m.locked(func() { m.nodes["n2"].silent = true })
			time.AfterFunc(1250*time.Millisecond, func() { m.cut("n2", "n1", "n3", "n4") })
		}, far},
		{"its link breaks for a moment", "n4", func(m *mesh) {
			m.cut("n2", "n4")
			m.heal()
		}, []string{"n1", "n2", "n3"}},
		{"all links break for some seconds", "n4", func(m *mesh) {
			m.cut("n4", "n1", "n2", "n3")
			time.AfterFunc(7*time.Second, m.heal)
		}, []string{"n1", "n2", "n3"}},
		{"it sends damaged chunks", "n4", func(m *mesh) { m.locked(func() { m.nodes["n2"].garbles = true }) }, []string{"n1", "n2", "n3"}},
		{"its node stops", "n4", func(m *mesh) { _ = m.nodes["n2"].broker.Close(m.t.Context()) }, far},
		{"it is moved away", "n4", func(m *mesh) { m.removeReplica("n2") }, far},
		{"it falls behind", "n4", func(m *mesh) { m.behind("n2") }, far},
		{"a replica comes to the consumer's node", "n4", func(m *mesh) { m.addReplica("n4") }, []string{"n4"}},
		{"the local replica is moved away", "n2", func(m *mesh) { m.removeReplica("n2") }, far},
		{"the local replica falls behind", "n2", func(m *mesh) { m.behind("n2") }, far},
	} {
		for _, faultAt := range []int{100, 400} {
			t.Run(fmt.Sprint(row.name, " at ", faultAt), func(t *testing.T) {
				inMesh(t, nil, func(t *testing.T, m *mesh) {
					m.append(400, 4000)
					c := m.nodes[row.at].consume()
					c.wantUpTo(faultAt)
					m.nodes[row.at].wantSource("n2")
					row.fault(m)
					for range 3 {
						m.append(2, 8)
						c.wantAll()
					}
					m.nodes[row.at].wantSource(row.sources...)
				})
			})
		}
	}
}

// A read that gets no answer goes to another node, although the link stays.
func TestRelayed_leavesASourceThatHangs(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(400, 4000)
		c := m.nodes["n4"].consume()
		c.wantUpTo(10)
		m.locked(func() { m.nodes["n2"].silent = true })
		c.wantAll()
	})
}

// Readers fetch a damaged chunk from another replica, and the damaged one stays their source. Without
// another, only the readers that meet the damage end.
func TestRelayed_passesDamage(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(400, 4000)
		m.damage("n2", 20)
		for _, node := range []string{"n2", "n4"} {
			m.nodes[node].consume().wantAll()
			m.nodes[node].wantSource("n2")
		}
		tail := m.nodes["n4"].open(t)
		tail.subscribe(0, "s", wire.OffsetSpec{Type: wire.OffsetNext}, 1)
		m.cut("n4", "n1", "n3")
		time.Sleep(7 * time.Second) // so that the node forgets the chunks
		p := m.nodes["n4"].open(t)
		p.subscribe(0, "s", wire.FromOffset(20), 1)
		p.await(wire.KeyMetadataUpdate)
		m.append(1, 8)
		tail.SetDeadline(peerDeadline())
		tail.wantDeliver()
	})
}

// A reader goes on at a lagging replica without getting a chunk twice. It returns to the local replica
// once that has caught up.
func TestRelayed_betweenReplicasThatLag(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(5, 8)
		c := m.nodes["n2"].consume()
		m.append(5, 8, "n2")
		m.behind("n2")
		c.wantAll()
		m.behind()
		m.nodes["n2"].wantSource("n2")
		c.wantAll()
		m.fillReplica(m.replica("n2"), 5)
		m.append(2, 8)
		c.wantAll()
	})
}

// A leader may report a new replica as behind until after its move has ended. The consumers on its node stay,
// although each of the other replicas has failed a moment ago.
func TestRelayed_retriesFailedSourcesBeforeItIsStuck(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(3, 8)
		n := m.nodes["n4"]
		m.cut("n4", "n2")
		c := n.consume()
		c.wantAll()
		for _, source := range []string{"n3", "n1"} {
			n.wantSource(source)
			m.cut("n4", source)
			time.Sleep(10 * hop)
		}
		m.heal()
		time.Sleep(time.Second)
		n.wantSource("n2")

		m.addReplica("n4")
		m.behind("n4")
		m.removeReplica("n2")
		time.Sleep(10 * hop)
		m.behind("n4")
		m.append(1, 8)
		c.wantAll()
		n.wantSource("n1", "n3")
		m.behind()
		n.wantSource("n4")
	})
}

// A replica that accepts a subscriber but fails each read does not keep consumers on a node that is behind.
func TestRelayed_isStuckIfTheRetryFails(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(3, 8)
		c := m.nodes["n2"].consume()
		c.wantAll()
		m.cut("n2", "n3")
		m.locked(func() { m.nodes["n1"].garbles = true })
		m.append(1, 8, "n2")
		m.behind("n2")
		time.Sleep(time.Second)
		reported := time.Now()
		m.behind("n2")
		c.stream.await(wire.KeyMetadataUpdate)
		if took := time.Since(reported); took > 0 {
			t.Errorf("the consumer is sent away after %s, want at once", took)
		}
	})
}

// A consumer asks for a time while its node's replica lags and no other node answers. It gets no older chunk
// from the source that it finds later.
func TestRelayed_findsATimeAtTheNextSource(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(3, 8)
		m.append(5, 8, "n2")
		m.cut("n2", "n1", "n3")
		p := m.nodes["n2"].open(t)
		p.subscribe(0, "s", wire.OffsetSpec{Type: wire.OffsetTimestamp, Timestamp: 1001 + 6}, 1)
		p.wantSilence()
		m.heal()
		m.behind("n2")
		if d := p.wantDeliver(); d.first != 6 {
			t.Errorf("got offset %d, want 6", d.first)
		}
	})
}

// "next" on a leader lies after its uncommitted chunks. That must hold at the next source too.
func TestRelayed_keepsAnUncommittedStart(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(3, 8)
		p, publisher := m.nodes["n1"].open(t), m.nodes["n1"].open(t)
		m.replica("n1").hold()
		publisher.declare(0, "", "s")
		publisher.publish(0, 1, "before the subscription")
		synctest.Wait()
		p.subscribe(0, "s", wire.OffsetSpec{Type: wire.OffsetNext}, 10)
		m.behind("n1")
		m.append(2, 8, "n1")
		if d := p.wantDeliver(); d.first != 4 {
			t.Errorf("got offset %d, want 4", d.first)
		}
	})
}

func TestRelayed_sendsConsumersAway(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name  string
		fault func(*mesh)
		text  string
	}{
		{"no source for the request timeout", func(m *mesh) {
			m.cut("n4", "n1", "n2", "n3")
			time.Sleep(8 * time.Second)
		}, "reaches no replica"},
		{"the only source is behind", func(m *mesh) {
			m.cut("n4", "n1", "n3")
			for range 9 {
				time.Sleep(time.Second)
				m.behind("n2")
			}
		}, "no replica that follows"},
		{"a recovery may have lost messages", func(m *mesh) {
			s := m.stream()
			m.catalog.do(m.t, &catalog.RecoverStreams{Streams: []catalog.Recovery{{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion, From: "n3"}}})
		}, "can't read it"},
	} {
		t.Run(row.name, func(t *testing.T) {
			inMesh(t, nil, func(t *testing.T, m *mesh) {
				m.append(3, 8)
				c := m.nodes["n4"].consume()
				c.wantAll()
				row.fault(m)
				c.stream.SetDeadline(peerDeadline())
				c.stream.await(wire.KeyMetadataUpdate)
				c.amqp.wantClose(amqp091.ConnectionForced, row.text)
			})
		})
	}
}

func TestRelayed_retentionAndDeletion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		leader := newRealNode(t, vfstest.NewMem(), "data")
		m := meshOver(t, leader.fakeNode, leader, nil, "n1", "n2")
		arguments, err := catalog.ParseArguments(map[string]string{"max-length-bytes": "300000", "stream-max-segment-size-bytes": "100000"})
		if err == nil {
			err = leader.CreateStream(t.Context(), broker.CreateStream{VHost: "/", Name: "s", Arguments: arguments})
		}
		if err != nil {
			t.Fatal(err)
		}
		const count = 100
		n, publisher := m.nodes["n2"], m.nodes["n1"].open(t)
		p, q := n.open(t), n.openAMQP(t)
		p.subscribe(0, "s", first, 1)
		q.consume("s", "c", 1, "x-stream-offset", "first")
		publisher.declare(0, "", "s")
		for i := range uint64(count) {
			publisher.publish(0, i, strings.Repeat("m", 20_000))
			publisher.wantConfirms(0, i, 1)
			if i == 0 {
				p.wantDeliver()
				q.delivery()
			}
		}
		time.Sleep(2 * time.Second)
		late := m.nodes["n1"].open(t)
		late.subscribe(0, "s", first, 1)
		start := late.wantDeliver().first

		var got, gotAMQP []uint64
		for len(got) == 0 || got[len(got)-1] < count-1 {
			p.send(&wire.Credit{Credit: 1})
			got = append(got, p.wantDeliver().first)
			q.send(1, &amqp091.BasicAck{Multiple: true})
			gotAMQP = append(gotAMQP, uint64(q.delivery().offset))
		}
		kept := int(count - start)
		if start < 50 || len(got) < kept || len(got) > kept+5 || got[len(got)-kept] != start || fmt.Sprint(got) != fmt.Sprint(gotAMQP) {
			t.Errorf("the stream begins at %d; got %v, and over AMQP %v", start, got, gotAMQP)
		}
		if overtaken := n.broker.Stats().Overtaken; overtaken != 2 {
			t.Errorf("%d consumers count as overtaken, want 2", overtaken)
		}

		if err := leader.DeleteStream(t.Context(), "/", "s", true); err != nil {
			t.Fatal(err)
		}
		p.await(wire.KeyMetadataUpdate)
		want[*amqp091.BasicCancel](q)
		wantSettled(t, "the node holds no chunks", func() bool { return n.broker.Stats().Relayed.Memory == 0 })
	})
}

// 1,000 consumers stall at different offsets. Their chunks stay within the setting and count towards the
// memory for connections, and one more consumer reads the whole stream.
func TestRelayed_stalledConsumers(t *testing.T) {
	const limit = 2 << 20
	budget := admission.NewBudget(256 << 20)
	inMesh(t, func(c *broker.Config) {
		c.RelayMemory = limit
		if c.NodeName == "n4" {
			c.Memory = budget
		}
	}, func(t *testing.T, m *mesh) {
		m.append(2000, 4000, "n1", "n3")
		m.cut("n4", "n1", "n3")
		n, most := m.nodes["n4"], int64(0)
		measured, stop := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(measured)
			for {
				select {
				case <-time.After(hop):
					most = max(most, n.broker.Stats().Relayed.Memory)
				case <-stop:
					return
				}
			}
		}()
		var stalled []*peer
		for i := range 4 {
			p := n.open(t)
			for id := range 250 {
				p.subscribe(uint8(id), "s", wire.FromOffset(uint64((i*250+id)*617%1000*2)), 0)
			}
			stalled = append(stalled, p)
		}
		c := n.consume()
		for _, p := range stalled {
			for id := range 250 {
				p.send(&wire.Credit{SubscriptionID: uint8(id), Credit: 1})
			}
		}
		c.wantAll()
		for _, p := range stalled {
			p.SetDeadline(peerDeadline())
			for range 250 {
				p.wantDeliver()
			}
		}
		synctest.Wait()
		if held := n.broker.Stats().Relayed.Memory; budget.Held() < held {
			t.Errorf("the connections hold %d bytes, and the relay %d", budget.Held(), held)
		}
		close(stop)
		<-measured
		if most > limit || most < limit/2 {
			t.Errorf("the relay held up to %d bytes, with a limit of %d", most, limit)
		}
		time.Sleep(7 * time.Second)
		if held := n.broker.Stats().Relayed.Memory; held > 0 {
			t.Errorf("%d unused bytes stay", held)
		}
	})
}

// A chunk may be larger than a read, than the link allows, and than all memory for relayed chunks.
func TestRelayed_largeChunks(t *testing.T) {
	inMesh(t, func(c *broker.Config) { c.RelayMemory = 2 << 20 }, func(t *testing.T, m *mesh) {
		c := m.nodes["n4"].consume()
		for _, size := range []int{100, 70_000, 300_000, 1 << 20, 3<<20 + 8, 100} {
			m.append(2, size)
			c.wantAll()
		}
		m.nodes["n4"].consume().wantAll()
	})
}

// Consumers at the tail share what is fetched.
func TestRelayed_fetchesTheTailOnce(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		const chunks, size = 20, 4000
		var all []*peer
		for range 40 {
			p := m.nodes["n4"].open(t)
			p.subscribe(0, "s", wire.OffsetSpec{Type: wire.OffsetNext}, chunks)
			all = append(all, p)
		}
		for range chunks {
			m.append(1, size)
			time.Sleep(3 * hop)
		}
		for _, p := range all {
			for offset := range uint64(chunks) {
				if d := p.wantDeliver(); d.first != offset {
					t.Fatalf("got offset %d, want %d", d.first, offset)
				}
			}
		}
		if got := m.nodes["n4"].broker.Stats().Relayed.WithinRack; got > chunks*size*11/10 {
			t.Errorf("fetched %d bytes of a stream of %d", got, chunks*size)
		}
		for _, p := range all {
			p.Close()
		}
		time.Sleep(time.Second)
		wantSettled(t, "nobody watches the source", func() bool { return m.replica("n2").watched() == 0 })
	})
}

// With a sound replica in each rack, no chunk crosses racks. Reads leave the rack only while its replica is down.
func TestRelayed_staysInItsRack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, nil, "n1/a", "n2/b", "n3/c", "n4/a", "n5/b", "n6/c")
		m.append(50, 4000)
		pairs := map[string]*pair{}
		for name, n := range m.nodes {
			pairs[name] = n.consume()
		}
		readMore := func() {
			m.append(5, 4000)
			for _, c := range pairs {
				c.wantAll()
			}
		}
		readMore()
		for name, source := range map[string]string{"n1": "n1", "n2": "n2", "n3": "n3", "n4": "n1", "n5": "n2", "n6": "n3"} {
			m.nodes[name].wantSource(source)
			if s := m.nodes[name].broker.Stats().Relayed; s.AcrossRacks > 0 || (s.WithinRack > 55*4000) == (name == source) {
				t.Errorf("%s has relayed %+v", name, s)
			}
		}
		m.cut("n2", "n5")
		readMore()
		across := m.nodes["n5"].broker.Stats().Relayed.AcrossRacks
		m.heal()
		time.Sleep(7 * time.Second)
		readMore()
		if now := m.nodes["n5"].broker.Stats().Relayed.AcrossRacks; across < 5*4000 || now != across {
			t.Errorf("%d bytes crossed racks during the cut, and %d in all", across, now)
		}
	})
}

func TestRelayed_badRequests(t *testing.T) {
	inMesh(t, nil, func(t *testing.T, m *mesh) {
		m.append(3, 8)
		c := m.nodes["n4"].consume()
		const (
			done, missing, malformed, failed = 0, 1, 9, 11
			read, watch, advanced            = route.MethodRead, route.MethodRead + 1, route.MethodRead + 2
			zero, high                       = "0000000000000000", "7fffffffffffffff"
		)
		stream := m.stream().Incarnation.String()
		for _, row := range []struct {
			name, to string
			method   route.Method
			body     string
			want     route.Status
		}{
			{"a read", "n2", read, stream + zero + "00001000 00 00000000", done},
			{"a read beyond the end", "n2", read, stream + high + "00001000 00 00000000", done},
			{"a read without a body", "n2", read, "", malformed},
			{"a read of nothing", "n2", read, stream + zero + "00000000 00 00000000", malformed},
			{"a read without room for the head", "n2", read, stream + zero + "00000004 00 00000000", malformed},
			{"a read of 4 GiB", "n2", read, stream + zero + "ffffffff 00 00000000", malformed},
			{"a position without a part", "n2", read, stream + zero + "00001000 00 00000001", malformed},
			{"a part beyond its chunk", "n2", read, stream + zero + "00000010 01 00001000", failed},
			{"a part beyond the end", "n2", read, stream + high + "00000010 01 00000000", failed},
			{"a pipelined read", "n2", read, stream + zero + "00001000 00 00000000" + high + zero, done},
			{"a read after an unknown one", "n2", read, stream + zero + "00001000 00 00000000" + high + "0000000000000001", failed},
			{"a read after itself", "n2", read, stream + zero + "00001000 00 00000000" + high + high, malformed},
			{"a pipelined part", "n2", read, stream + zero + "00000010 01 00000000" + high + zero, malformed},
			{"a read of no stream", "n2", read, high + zero + "00001000 00 00000000", missing},
			{"a watch of no stream", "n2", watch, high + "01", done},
			{"a watch with a wrong flag", "n2", watch, stream + "02", malformed},
			{"half a watch", "n2", watch, stream, malformed},
			{"progress of a node that is not the source", "n4", advanced, stream + "01" + high + high, done},
			{"progress of no stream", "n4", advanced, high + "01" + zero + zero, done},
			{"a last chunk after the end", "n4", advanced, stream + "01" + high + zero, malformed},
			{"half a progress", "n4", advanced, stream + "01" + zero, malformed},
		} {
			body, err := hex.DecodeString(strings.ReplaceAll(row.body, " ", ""))
			if err != nil {
				t.Fatal(err)
			}
			answer, b := make(chan route.Status, 1), m.nodes[row.to].broker
			if row.method == read {
				b.ServeRead("n3", body, func(status route.Status, _ *segstore.Chunk) { answer <- status })
			} else {
				b.ServePeer("n3", row.method, body, func(status route.Status, _ []byte) { answer <- status })
			}
			if got := <-answer; got != row.want {
				t.Errorf("%s: status %d, want %d", row.name, got, row.want)
			}
		}
		m.append(1, 8)
		c.wantAll()
		if lag := m.nodes["n4"].broker.Connections()[0].Consumers[0].Lag; lag != 0 {
			t.Errorf("a consumer lags by %d", lag)
		}
	})
}
