package whole

// This file checks R6 with a worker like Kafka Streams. It reads the stream work, publishes a result, stores its offset,
// and then deletes the records that it has processed. Its steps are:
//
//	work COUNT KEPT BYTES   processes so many new records into a result of that size, and deletes all but the last KEPT
//	settle                  syncs, and checks that the standby has followed the deletions and freed its units
//	outage COUNT            processes so many records while the standby is down
//	cut                     trims one more record than the worker has deleted
//	end HOW                 checks the worker's streams after a crash of the primary, a switch, a takeover or a backup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	workStream    streamName = "/:work"
	resultsStream streamName = "/:results"
	// A unit of workStream holds about thirty records.
	workRecordBytes = 2000
	workUnitBytes   = 65536
)

// purgingWorker has the offsets that the worker has reached on the primary.
type purgingWorker struct {
	next    uint64
	deleted uint64 // by DeleteRecords
	settled uint64 // the standby has followed DeleteRecords up to there
	trimmed uint64
}

// GenerateStarts draws a script for the worker.
func GenerateStarts(seed uint64) Script {
	g := &sitesGenerator{Rand: rand.New(rand.NewPCG(seed, 3))}
	end := []string{"crash", "switch", "crash", "takeover", "crash", "backup"}[seed%6]
	work := func(bytes int) { g.add(fmt.Sprint("work ", 5+g.IntN(20), g.IntN(4), bytes)) }
	g.add("sites 1" + unless(end != "takeover", " bucket"))
	work(10)
	g.add("follow\nsettle")
	for range 1 + g.IntN(3) {
		work(10)
		g.sometimes(2, fmt.Sprint("outage ", 70+g.IntN(50)))
		g.sometimes(2, "settle")
		g.sometimes(4, "restart standby")
	}
	g.sometimes(2, "settle", "cut")
	if end == "crash" { // the mirror of the results falls behind
		g.add("settle\ndistance 100ms")
		work(bulkBytes)
		if seed%4 == 0 {
			g.add("wait 7s")
		} else {
			g.add(fmt.Sprint("outage ", 100+g.IntN(50)), "\nwait 3s")
		}
	}
	g.add("end", end)
	return Script(g.script.String())
}

func (p *sites) doForWorker(s step) {
	switch s.verb {
	case "work":
		p.work(p.number(s.words[0]), p.number(s.words[1]), p.number(s.words[2]))
	case "settle":
		p.settleWorker()
	case "outage":
		p.kill(p.standby.machines...)
		for left := p.number(s.words[0]); left > 0; left -= 10 {
			p.work(10, 1, 10)
		}
		time.Sleep(time.Second) // the units leave the disk
		p.boot(p.standby)
	case "cut":
		p.worker.trimmed = min(p.worker.deleted+1, p.worker.next)
		p.succeed(p.primary, fmt.Sprint("stream trim --yes work --before ", p.worker.trimmed))
	case "end":
		p.endWorker(s.words[0])
	default:
		p.doForCuts(s)
	}
}

func (p *sites) work(count, kept, resultBytes int) {
	w := &p.worker
	if w.next == 0 {
		p.succeed(p.primary, fmt.Sprint("stream create work --segment-bytes ", workUnitBytes))
		p.succeed(p.primary, "stream create results")
	}
	if p.distance > 0 {
		p.network.delay[p.standby.machines[0].number].Store(int64(p.distance))
	}
	c := p.connect(p.primary, "/")
	defer c.Close()
	ctx := context.Background()
	w.next += uint64(count)
	p.must(c.Publish(ctx, "work", slices.Repeat([]client.Message{{Body: make([]byte, workRecordBytes)}}, count)...))
	p.must(c.Publish(ctx, "results", client.Message{Body: fmt.Appendf(nil, "%d %s", w.next, strings.Repeat(".", resultBytes))}))
	p.succeed(p.primary, fmt.Sprint("tracking set --yes work worker ", w.next-1))
	w.deleted = w.next - uint64(kept)
	p.deleteRecords(chunk.Offset(w.deleted))
	p.synced = false
}

// deleteRecords makes the change of the Kafka port, whose own part the seeds with Kafka's clients check.
func (p *sites) deleteRecords(before chunk.Offset) {
	ctx := context.Background()
	parts := p.primary.machines[0].node().AdminParts()
	stream, _ := parts.Cluster.View().Stream(workStream.split())
	replica, _ := parts.Replicas.Running.Replica(stream.Incarnation)
	start, err := admin.StartBefore(ctx, replica, replica.First(), before)
	p.must(err)
	units, err := admin.UnitsBefore(ctx, replica, before)
	p.must(err)
	deletion := catalog.KafkaDeletion{Topic: "work", Partitions: []catalog.KafkaStartMove{{Stream: stream.Incarnation, Start: start, Trim: units}}}
	result, err := parts.Cluster.Propose(ctx, &catalog.DeleteKafkaRecords{VHost: "/", Topics: []catalog.KafkaDeletion{deletion}})
	p.must(err)
	p.must(result.Err())
}

func (p *sites) settleWorker() {
	p.sync()
	p.worker.settled = p.worker.deleted
	if why := p.eventually(siteTimeout, func() string {
		if s := p.describe(p.standby, workStream); s.FirstOffset != p.worker.deleted || s.Bytes.User > 3*workUnitBytes {
			return fmt.Sprintf("it begins at %d, and has %d bytes", s.FirstOffset, s.Bytes.User)
		}
		return ""
	}); why != "" {
		p.fail("R6: a mirror does not follow the start %d: %s; %v", p.worker.deleted, why, p.command(p.standby, "mirror status dr"))
	}
}

func (p *sites) endWorker(how string) {
	w := &p.worker
	start := max(w.deleted, w.trimmed)
	p.expectStart(p.primary, start)
	switch how {
	case "crash":
		p.kill(p.primary.machines...)
		p.network.delay[p.standby.machines[0].number].Store(0)
		p.checkRewind(p.expectPromoted(p.command(p.standby, "mirror promote dr --force")))
		p.following = false
		return
	case "switch":
		p.switchOver()
	case "takeover":
		p.takeOver()
	case "backup":
		folder := p.newDir()
		p.succeed(p.primary, "backup "+folder)
		p.succeed(p.primary, "stream delete --yes work")
		p.succeed(p.primary, "restore --skip-users --only work "+folder)
		p.following = false
	}
	p.expectStart(p.primary, start)
}

// expectStart checks that a reader gets exactly the records from an offset on.
func (p *sites) expectStart(on *site, start uint64) {
	got := p.read(on, workStream)
	first := p.worker.next
	if len(got) > 0 {
		first = got[0].offset
	}
	if want := p.worker.next - start; uint64(len(got)) != want || first != start {
		p.fail("R6: a reader gets %d records from %d on, want %d from %d on", len(got), first, want, start)
	}
}

// checkRewind checks that the promoted standby has each record that lacks its result, unless the promotion has named the worker.
func (p *sites) checkRewind(promotion outcome) {
	var done uint64
	results := p.read(p.standby, resultsStream)
	_, err := fmt.Sscan(results[len(results)-1].body, &done)
	p.must(err)
	work := p.describe(p.standby, workStream)
	records := p.read(p.standby, workStream)
	if work.FirstOffset < p.worker.settled || len(records) > 0 && records[0].offset < p.worker.settled {
		p.fail("R6: the records before %d have returned from %d on", p.worker.settled, work.FirstOffset)
	}
	if done >= work.NextOffset {
		return
	}
	p.events.add("records without results", int(work.NextOffset-done))
	undone := slices.DeleteFunc(records, func(m message) bool { return m.offset < done })
	complete := uint64(len(undone)) == work.NextOffset-done
	switch named := promotion.says("can't repeat records"); {
	case work.FirstOffset > done, !complete && !named:
		p.fail("R6: the results end at %d, but only %d of the records from there to %d are left: %v", done, len(undone), work.NextOffset, promotion)
	case named:
		p.events.add("workers that were rewound into a gap", 1)
	}
}
