package whole

import (
	"net"
	"slices"
	"strings"
	"time"
)

// A script for two sites has these steps. SITE is primary or standby, and a STREAM is written VHOST:NAME.
//
//	sites NODES [PART…]            starts two clusters of so many nodes; the parts are bucket, kafka and pack
//	follow [FLAG…]                 creates the feed on the standby
//	change SITE COMMAND…           runs a command that changes definitions, and may fail
//	run SITE CODE COMMAND… ["TEXT"] runs a command, and checks its exit code and output; FROM names the other site
//	create|delete|publish STREAM   on the primary; publish also stores an offset
//	trim STREAM                    deletes its oldest message on the primary
//	sync                           lets the feed read its source, and compares the sites
//	restart SITE                   kills and starts the leader of its metadata
//	detach                         deletes the feed, and creates it again later
//	rotate                         changes the password of the feed's user
//	part                           promotes the virtual host shop
//	drill                          promotes the standby, and makes it the standby again
//	switch                         swaps the roles as planned
//	failover                       kills the primary, promotes the standby, and fails back
//	rebuild [again]                replaces the primary with an empty cluster, and fails over; again recreates the feed
//	takeover                       replaces the primary with a cluster that takes its bucket over
//	backup                         backs the primary up to a folder
//	restore NAME…                  replaces these streams or super streams of the application with those of the backup
//	skip                           moves a consumer name of the application forward
//	wait DURATION                  lets time pass
//	distance DURATION              is the standby's delay during switches, so that its mirrors are behind; it precedes traffic
//
// The steps of workload.go, sites_starts.go, sites_cuts.go and sites_strays.go work too. With kafka, the application includes Kafka's clients, and grow k COUNT adds to their topic.
// With pack too, that topic packs their batches.
// Every run ends with sync and check. The operator uses the real command line, as docs/disaster.md does.

// sites is the state of such a run.
type sites struct {
	*world
	primary, standby *site
	following        bool
	packs            bool
	password         string // of the feed's user
	sent             int    // messages of the step publish
	distance         time.Duration
	backup           backup
	witnesses        []witness // or nil
	worker           purgingWorker
	prices           *siteTable // or nil
	busy             *busyLoad  // or nil
	model
}

func (w *world) runSites(steps []step) {
	w.route = &route{conns: map[int][]net.Conn{}}
	p := &sites{world: w, password: "first", model: model{streams: map[streamName]*streamModel{}}}
	for _, s := range append(steps, parseStep("sync")) {
		p.awaitGroups(s)
		w.begin(s)
		if w.doForKafka(s) || w.doForWorkload(s) {
			p.synced = false
		} else {
			p.do(s)
		}
		w.reportWorkload()
	}
	w.checkKafka()
	w.checkWorkload()
}

func (p *sites) do(s step) {
	switch s.verb {
	case "sites":
		p.setUp(p.number(s.words[0]), s.words[1:])
	case "follow":
		p.follow(strings.Join(s.words, " "))
	case "change":
		p.change(p.site(s.words[0]), strings.Join(s.words[1:], " "))
	case "run":
		p.runStep(s)
	case "create":
		p.create(streamName(s.words[0]))
	case "delete":
		p.delete(streamName(s.words[0]))
	case "publish":
		p.publish(streamName(s.words[0]))
	case "trim":
		p.trim(streamName(s.words[0]))
	case "sync":
		p.sync()
	case "restart":
		p.restart(p.site(s.words[0]))
	case "traffic":
		p.startWorkload(s.words)
	case "wait":
		p.writeSiteTable()
		time.Sleep(p.duration(s.words[0]))
		p.synced = false
	case "distance":
		p.distance = p.duration(s.words[0])
	case "backup":
		p.backUp()
	case "restore":
		p.restore(s.words)
	case "skip":
		p.skip()
	case "detach":
		p.detach()
	case "rotate":
		p.rotate()
	case "part":
		p.promotePart()
	case "drill":
		p.drill()
	case "switch":
		p.switchOver(s.words...)
	case "failover":
		p.failOver()
	case "rebuild":
		p.rebuild(len(s.words) > 0)
	case "takeover":
		p.takeOver()
	default:
		if !p.doForStrays(s) {
			p.doForWorker(s)
		}
	}
}

func (p *sites) site(role string) *site {
	if role == "primary" {
		return p.primary
	}
	return p.standby
}

// setUp gives both sites the administrators guest and ops. The primary also gets the feed's user and three streams.
func (p *sites) setUp(nodes int, parts []string) {
	p.packs = slices.Contains(parts, "pack")
	p.primary = p.newSite(1, nodes, parts)
	p.standby = p.newSite(1+nodes, nodes, parts)
	p.putAdministrator(p.primary, "mover", p.password)
	p.succeed(p.primary, "vhost add shop")
	p.succeed(p.primary, "permission set guest shop --configure .* --write .* --read .*")
	for _, name := range []streamName{orders, carts, idle} {
		p.create(name)
	}
	p.publish(orders)
	p.publish(carts)
}

func (p *sites) runStep(s step) {
	words := s.words[2:]
	text := ""
	if strings.HasSuffix(s.line, `"`) {
		text = words[len(words)-1]
		words = words[:len(words)-1]
	}
	if got := p.command(p.site(s.words[0]), strings.Join(words, " ")); got.code != p.number(s.words[1]) || !got.says(text) {
		p.fail("the step %s fails: %v", s.line, got)
	}
	p.synced = false
}
