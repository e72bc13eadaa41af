package whole

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
)

// This file takes the application through the procedures of docs/disaster.md and docs/backup.md, and checks what each may lose.

const (
	// workloadVHost keeps the random quotas and policies away from the application.
	workloadVHost = "app"
	inWorkload    = " --vhost " + workloadVHost
	// bulk gets one large message in each switch. A connection carries 8 KiB in each delay.
	bulk      streamName = workloadVHost + ":bulk"
	bulkBytes            = 700_000
	// mirrorLagMax is the age of the messages that a standby may lack after the step sync.
	mirrorLagMax = pollTime
	// rewindMax is how far a recovery may set a consumer back, beyond what it has lost.
	rewindMax = 30 * time.Second
)

func (p *sites) startWorkload(words []string) {
	p.succeed(p.primary, "vhost add "+workloadVHost)
	p.succeed(p.primary, "permission set guest "+workloadVHost+" --configure .* --write .* --read .*")
	if p.distance > 0 {
		p.succeed(p.primary, "stream create "+bulk.arguments())
	}
	p.route.set(p.primary, true)
	p.startTraffic(words)
	if p.primary.machines[0].settings.kafka {
		p.startKafka()
	}
	time.Sleep(3 * time.Second)
	p.beginCalm()
}

// restart kills and starts the leader of a site's metadata.
func (p *sites) restart(s *site) {
	if l := p.workload; l != nil && s == p.primary {
		l.disturb(lostWithAll)
		defer p.beginCalm()
	}
	p.kill(p.leaderOf(s))
	time.Sleep(5 * time.Second)
	p.boot(s)
}

// beginSwitch stops the consumers outside of groups, as the guide says. The result ends the switch, once the roles are swapped.
func (p *sites) beginSwitch() (end func()) {
	l := p.workload
	if l == nil {
		return func() {}
	}
	l.resumers.stop()
	p.callWitnesses()
	p.callWorker()
	l.disturb(0)
	l.expectRefusals(true)
	before := p.events.all()["messages"]
	endBacklog := p.delayStandby()
	return func() {
		endBacklog()
		p.events.add("messages during a switch", p.events.all()["messages"]-before)
		p.route.block(streamPort) // the former primary itself must send Kafka's clients away
		l.publishers.stop()
		p.route.set(p.primary, false)
		if p.witnesses != nil {
			p.events.add("kafka switches", 1)
			p.hearWitnesses(true)
		}
		for f, logs := range p.readFlows() {
			if err := f.compare(logs); err != nil {
				p.fail("R3: after a switch, %v", err)
			}
			if !f.super && int(logs[0].sequence) != logs[0].last().number {
				p.fail("R3: after a switch, there is %v", logs[0])
			}
		}
		p.bringBack(true)
	}
}

// delayStandby slows the standby's link, and publishes a large message just before a switch demotes the primary. So one
// mirror is seconds behind. The result checks that the switch has waited for it.
func (p *sites) delayStandby() (end func()) {
	if p.distance == 0 {
		return func() {}
	}
	standby := p.standby.machines[0]
	p.network.delay[standby.number].Add(int64(p.distance))
	metadata := standby.node().AdminParts().Cluster
	vhost, stream := bulk.split()
	c := p.connect(p.primary, vhost)
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer c.Close()
		for wait.Sleep(ctx, p.distance/10) {
			if feed := metadata.View().WholeFeed(); feed != nil && feed.Switch.Step == catalog.SwitchDemoting {
				if c.Publish(ctx, stream, client.Message{Body: make([]byte, bulkBytes)}) == nil {
					p.events.add("backlogs during a switch", 1)
				}
				return
			}
		}
	}()
	return func() {
		cancel()
		p.network.delay[standby.number].Add(-int64(p.distance))
		if here, there := p.describe(p.primary, bulk).Messages, p.describe(p.standby, bulk).Messages; here != there {
			p.fail("R3: after a switch, %s has %d of its %d messages", bulk, here, there)
		}
	}
}

func (l *workload) expectRefusals(expected bool) {
	for _, f := range l.flows {
		f.refused.Store(expected)
	}
}

// disaster is what a recovery may lose.
type disaster struct {
	saved    time.Time // the messages that were confirmed by then survive
	lossless bool      // the relay's results and its record survive too
}

// losePrimary keeps the application from the primary, whose standby is in sync. Those on Millrace's client keep running.
func (p *sites) losePrimary() disaster {
	l := p.workload
	if l == nil {
		return disaster{}
	}
	p.callWitnesses()
	d := disaster{saved: p.syncedAt.Add(-mirrorLagMax), lossless: l.paused}
	l.disturb(time.Since(d.saved) + rewindMax)
	l.expectRefusals(true)
	p.route.block(streamPort, kafkaPort)
	return d
}

// stopWorkload comes before a restore of the state at some time. Kafka's clients keep running, but can't reach the cluster.
func (p *sites) stopWorkload(saved time.Time) {
	if l := p.workload; l != nil {
		l.all().stop()
		l.disturb(time.Since(saved) + rewindMax)
		p.route.block(streamPort, kafkaPort)
	}
}

// recoverWorkload checks what the primary has after a disaster, and lets the application go on there.
func (p *sites) recoverWorkload(d disaster) {
	l := p.workload
	if l == nil {
		return
	}
	l.recoverParked(d.saved)
	l.recovered = true
	slices.Concat(l.publishers, l.resumers).stop()
	p.route.set(p.primary, false)
	for f, logs := range p.readFlows() {
		lost, err := f.acceptLoss(logs, d.saved)
		if err != nil {
			p.fail("R3: after a recovery, %v", err)
		}
		p.events.add("lost messages", lost)
		for _, b := range l.bookmarks {
			if b.flow == f {
				b.recovered(logs[0])
			}
		}
	}
	p.recoverKafka(d)
	if d.lossless {
		p.events.add("lossless recoveries", 1)
	}
	p.bringBack(d.lossless)
}

func (p *sites) bringBack(lossless bool) {
	l := p.workload
	if r := l.relay; r != nil {
		r.lossy = !lossless
		r.rewound = !lossless
		r.limitRepeats(lossless)
	}
	l.expectRefusals(false)
	p.route.set(p.primary, true)
	p.checkWorkload()
	p.bringKafkaBack()
	p.beginCalm()
	l.resume()
}

// acceptLoss gives up the newest messages of each log, unless they were confirmed by a time. compare judges the others.
func (f *flow) acceptLoss(logs []storedLog, saved time.Time) (lost int, _ error) {
	last := map[string]int{}
	for _, log := range logs {
		last[log.stream] = log.last().number
		for _, e := range log.entries {
			if err := f.locate(e.number, location{log.stream, e.offset}); err != nil {
				return 0, err
			}
		}
		if id := int(log.sequence); !f.super && (id > log.last().number || id < f.lastConfirmed(saved)) {
			return 0, fmt.Errorf("there is %v, although message %d was saved", log, f.lastConfirmed(saved))
		}
	}
	f.mu.Lock()
	f.abandoned = len(f.messages)
	for i := range f.messages {
		if m := &f.messages[i]; !m.lost && i >= last[m.at.stream] && !m.confirmedBy(saved) {
			m.lost = true
			lost++
		}
	}
	f.mu.Unlock()
	return lost, f.compare(logs)
}

// dropReplaced deletes the application's streams that a failback has renamed, as the guide says.
func (p *sites) dropReplaced() {
	for s := range p.view(p.standby).Streams() {
		if s.VHost == workloadVHost && s.Replaced {
			p.deleteStream(p.standby, s.Name)
		}
	}
}

// deleteStream calls the API, which takes less CPU time than a command.
func (p *sites) deleteStream(on *site, name string) {
	if c := p.request(on.machines[0], http.MethodDelete, streamName(workloadVHost+":"+name).path(), ""); !accepted(p.await(c)) {
		p.fail("a step of the guide fails: %s can't be deleted: %s", name, c.body)
	}
}

// backup is a folder with the primary's streams.
type backup struct {
	disaster
	folder string
}

func (p *sites) backUp() {
	p.backup = backup{disaster: disaster{saved: time.Now(), lossless: p.workload.paused}, folder: p.newDir()}
	p.succeed(p.primary, "backup "+p.backup.folder)
}

// restore replaces some of the application's streams with those of the backup. Their mirrors would diverge, so they go too.
func (p *sites) restore(names []string) {
	if slices.Contains(names, kafkaTopic) {
		p.callWitnesses()
		names = append(slices.Clone(names), siteTableTopic)
	}
	p.stopWorkload(p.backup.saved)
	p.deleteAll(p.primary, names)
	if p.following {
		p.readSource()
		p.deleteAll(p.standby, names)
	}
	p.succeed(p.primary, "restore "+p.backup.folder+" --skip-users --only-vhost "+workloadVHost+" --only "+strings.Join(names, " --only "))
	for _, name := range names {
		if key, isPartition := strings.CutPrefix(name, outputName+"-"); isPartition {
			p.succeed(p.primary, fmt.Sprint("exchange bind --yes ", outputName, " ", name, " --binding-key ", key, inWorkload))
		}
	}
	p.recoverWorkload(p.backup.disaster)
	p.synced = false
}

func (p *sites) deleteAll(on *site, names []string) {
	for s := range p.view(on).Streams() {
		super, _, _ := strings.Cut(s.Name, "-")
		if s.VHost == workloadVHost && (slices.Contains(names, s.Name) || slices.Contains(names, super)) {
			p.deleteStream(on, s.Name)
		}
	}
}

// skip moves a consumer name from the first message of a partition to its end, across any offset gaps, and checks P3.
func (p *sites) skip() {
	p.checkWorkload()
	log := p.readLogs(inputName, true)[0]
	move := "tracking set --yes" + inWorkload + " " + log.stream + " audit "
	p.succeed(p.primary, move+"first")
	for _, flags := range []string{" --dry-run", ""} {
		if got := p.succeed(p.primary, move+"next"+flags); !got.says(fmt.Sprint(" ", len(log.entries), " message")) {
			p.fail("P3: a command does not say that it skips %d messages: %v", len(log.entries), got)
		}
	}
	p.workload.resume()
}
