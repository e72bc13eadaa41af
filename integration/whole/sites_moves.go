package whole

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/mirror"
)

// This file has the procedures of docs/disaster.md, and checks R2 to R5 on the way.

const createFeed = "mirror create dr --all FROM "

// predicted matches what a dry run and its command must both print.
var predicted = regexp.MustCompile(`kept as "\S+"|with \d+ mirror|left out|gain access`)

// rehearsed runs a command after its dry run.
func (p *sites) rehearsed(on *site, line string) outcome {
	dry := p.command(on, line+" --dry-run")
	got := p.command(on, line)
	if dry.says("it would wait") { // only the command itself exits with 8 for that
		dry.code = terminal.Degraded
	}
	if dry.code != got.code || !slices.Equal(predicted.FindAllString(dry.text, -1), predicted.FindAllString(got.text, -1)) {
		p.fail("R5: a dry run does not predict its command: %v\n%v", dry, got)
	}
	return got
}

// follow creates the feed, and checks that the streams which it renames lose nothing.
func (p *sites) follow(flags string) {
	before := p.view(p.standby)
	held := map[streamName][]message{}
	for s := range before.Streams() {
		if name := streamName(s.VHost + ":" + s.Name); p.streams[name] != nil && !s.Mirrored() {
			held[name] = p.read(p.standby, name)
		}
	}
	p.ownUsers = map[string]bool{}
	for u := range before.Users() {
		p.ownUsers[u.Name] = u.Name == "ops" || !strings.Contains(flags, "--replace")
	}
	if got := p.rehearsed(p.standby, createFeed+flags); !got.says("created feed") || got.says("can't be mirrored") {
		p.fail("R5: the feed lacks mirrors: %v", got)
	}
	for name, want := range held {
		old, _ := before.Stream(name.split())
		kept, ok := p.view(p.standby).Incarnation(old.Incarnation)
		if !ok || kept.Retention().LoweredLimits(old.Retention()) != "" || !slices.Equal(p.read(p.standby, streamName(kept.VHost+":"+kept.Name)), want) {
			p.fail("R5: the former %s has lost messages or retention: %+v", name, kept)
		}
	}
	p.dropReplaced()
	p.checkFollower()
	p.following = true
	p.promoted = ""
	p.seen = p.factsOf(p.primary)
	p.ignored = map[fact]bool{}
	p.synced = false
}

// swap makes the promoted standby the primary. Unless that was planned, it has kept what the old one had deleted or trimmed.
func (p *sites) swap(forced bool) {
	p.primary, p.standby = p.standby, p.primary
	for name, s := range p.streams {
		_, exists := p.view(p.primary).Stream(name.split())
		switch vhost, _ := name.split(); {
		case forced || vhost == p.promoted:
			s.deleted = false
		case s.deleted && exists:
			p.fail("R6: a switch has brought %s back", name)
		case s.deleted:
			p.succeed(p.primary, "stream undelete "+name.arguments())
			s.deleted = false
		default:
			s.messages = s.messages[s.trimmed:]
		}
		s.trimmed = 0
	}
	p.promoted = ""
	p.checkStreams(forced)
}

func (p *sites) detach() {
	p.sync()
	p.succeed(p.standby, "mirror delete dr")
	const pause = 10 * time.Second
	time.Sleep(pause)
	var report mirror.Report
	p.get(p.standby.machines[0], mirror.Path, &report)
	fresh := func(m mirror.Mirror) bool { return m.LagSeconds < pause.Seconds()-1 }
	if !p.reports(p.standby.machines[0], "mirror_detached") || slices.ContainsFunc(report.Mirrors, fresh) {
		p.fail("R4: a standby without a feed looks healthy: %+v", report)
	}
	p.succeed(p.standby, "mirror status")
	p.succeed(p.standby, "status")
	p.rehearsed(p.standby, createFeed)
	for name, s := range p.streams {
		if s.deleted { // no feed takes it again
			p.succeed(p.standby, "stream delete --yes "+name.arguments())
			delete(p.streams, name)
		}
	}
	p.synced = false
}

func (p *sites) rotate() {
	p.password += "+"
	if got := p.command(p.standby, "mirror passwd dr"); got.code == 0 {
		p.fail("a feed takes a password that its source refuses: %v", got)
	}
	p.putAdministrator(p.primary, "mover", p.password)
	p.succeed(p.standby, "mirror passwd dr")
	p.publish(orders)
}

func (p *sites) promotePart() {
	if p.promoted == "" {
		p.sync()
		p.succeed(p.standby, "mirror promote dr --vhost shop --accept rights")
		p.promoted = "shop"
	}
}

func (p *sites) drill() {
	p.sync()
	p.expectPromoted(p.command(p.standby, "mirror promote dr --force"))
	p.publish(orders)
	tester, _ := p.send(p.standby, orders)
	application, sent := p.send(p.primary, orders)
	p.streams[orders].messages = append(p.streams[orders].messages, sent)
	p.refuseReplacement(p.primary, "--replace")
	p.refuseReplacement(p.primary, "--replace --force")
	p.refuseReplacement(p.standby, "--replace")
	_ = application.Close()
	for name, s := range p.streams {
		if s.deleted {
			p.succeed(p.standby, "stream delete --yes "+name.arguments())
			delete(p.streams, name)
		}
	}
	p.follow("--replace --force")
	_ = tester.Close()
	p.publish(orders)
	p.checkStreams(false)
}

func (p *sites) refuseReplacement(on *site, flags string) {
	got := p.rehearsed(on, createFeed+flags)
	if got.code != terminal.Unsafe || p.view(on).WholeFeed() != nil {
		p.fail("R2: a live site was replaced: %v", got)
	}
	if got.says("other cluster") || !regexp.MustCompile(`here at 2027.* and on the source at 2027`).MatchString(got.text) {
		p.fail("R2: a refusal misleads, or lacks the last writes: %v", got)
	}
}

func (p *sites) switchOver(how ...string) {
	checkFormer := p.watchSwitch(how)
	p.sync()
	p.publish(orders)
	flags := ""
	if p.promoted != "" {
		flags = " --accept left-out"
	}
	if p.workload != nil && p.workload.flows[0].limit > 0 { // the limit may be about to take what an idle consumer has not read
		flags += " --accept retention"
	}
	endSwitch := p.beginSwitch()
	got := p.rehearsed(p.standby, "mirror switch dr"+flags)
	if got.code == 0 && len(p.ignored) > 0 && p.promoted == "" {
		p.fail("R3: a switch passes over %v: %v", p.ignored, got)
	}
	if got.says("--accept rights") {
		got = p.rehearsed(p.standby, "mirror switch dr --accept rights"+flags)
	}
	if got.code != 0 {
		p.fail("R3: a switch is refused: %v", got)
	}
	for _, f := range differences(p.factsOf(p.primary), p.factsOf(p.standby)) {
		// The operator's own login has differed from the start, and a promoted virtual host had its own report.
		known := f.name == "ops" || f.vhost != "" && f.vhost == p.promoted
		if f.ofUser() && (p.ignored[f] || !known) && !got.says(fmt.Sprintf("%q", f.name)) {
			p.fail("R3: a switch changes %v in silence: %v", f, got)
		}
	}
	for name, s := range p.streams {
		if _, stream := name.split(); s.deleted && !regexp.MustCompile(stream+` .*the switch deletes it`).MatchString(got.text) {
			p.fail("R3: a switch deletes %s in silence: %v", name, got)
		}
		if p.isWritable(name) && !p.describe(p.primary, name).Mirror {
			p.fail("R3: both sites take messages for %s", name)
		}
	}
	back := p.failbackFlags()
	p.swap(false)
	endSwitch()
	checkFormer()
	p.follow(back)
}

// failbackFlags adds --force after a planned promotion of a part. That keeps the stream's timeline, so each site may
// have promoted it from the other.
func (p *sites) failbackFlags() string {
	if p.promoted != "" {
		return "--replace --force"
	}
	return "--replace"
}

// failOver loses a message that the standby lacks. follow checks that the old primary keeps it.
func (p *sites) failOver() {
	p.sync()
	p.network.setCut(numbersOf(p.primary.machines))
	c, _ := p.send(p.primary, orders)
	_ = c.Close()
	if p.workload != nil {
		time.Sleep(time.Second)
	}
	d := p.losePrimary()
	p.kill(p.primary.machines...)
	p.promoteAndFailBack(d)
}

// expectPromoted checks the exit code of a forced promotion. That is 8 exactly if it names a compact topic or an overtaken consumer.
func (p *sites) expectPromoted(got outcome) outcome {
	want := 0
	if got.says("these compact topics") || got.says("can't repeat records") {
		want = terminal.Degraded
	}
	if got.code != want {
		p.fail("R3: a failover should exit with %d: %v", want, got)
	}
	return got
}

func (p *sites) promoteAndFailBack(d disaster) {
	p.expectPromoted(p.rehearsed(p.standby, "mirror promote dr --force"))
	back := p.failbackFlags()
	p.swap(true)
	p.recoverWorkload(d)
	p.publish(orders)
	p.network.setCut(nil)
	p.boot(p.standby)
	p.follow(back)
}

func (p *sites) rebuild(newFeed bool) {
	p.sync()
	before := p.factsOf(p.standby)
	if newFeed {
		p.succeed(p.standby, "mirror delete dr")
	}
	d := p.losePrimary()
	p.found(p.primary)
	p.succeed(p.primary, "stream create "+idle.arguments())
	p.putAdministrator(p.primary, "mover", p.password)
	if newFeed {
		p.rehearsed(p.standby, createFeed)
	}
	p.readSource()
	p.readSource() // by now the mirrors know the new cluster
	after := p.factsOf(p.standby)
	for _, f := range differences(before, after) {
		if after[f] == "" {
			p.fail("R1: an empty primary has deleted %v on the standby", f)
		}
	}
	if newFeed { // it lacks the other streams
		p.succeed(p.standby, "mirror promote --force")
		p.succeed(p.standby, "mirror promote --force --vhost shop")
	}
	p.promoteAndFailBack(d)
}

func (p *sites) takeOver() {
	p.sync()
	p.callWitnesses()
	p.stopWorkload(time.Now())
	time.Sleep(3 * uploadEvery)
	folder := p.primary.machines[0].settings.bucket + "/" + p.view(p.primary).Bucket().Cluster
	p.network.setCut(numbersOf(p.primary.machines)) // so the feed sees no half of the restore
	oldDisks := p.disksOf(p.primary)
	p.found(p.primary)
	p.succeed(p.primary, "restore --take-over --yes "+folder)
	p.bringBackReplaced(oldDisks)
	p.network.setCut(nil)
	p.checkStreams(true)
	p.recoverWorkload(disaster{saved: time.Now(), lossless: true})
	p.publish(orders)
}
