package whole

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
)

// This file checks R8: a replaced site takes nothing new from the clients that have stayed with it. Each switch and takeover
// does so, and so does each new feed. Scripts have these steps too:
//
//	expect SITE VHOST open|standby|moved  checks what the clients of every port can do there
//	use SITE STREAM                       declares an existing stream and publishes to it, through every port
//	switch restart                        also kills the leader of the former primary's metadata
//	switch racing                         lets a client create streams on the primary meanwhile
//	undo                                  kills the standby during a switch, and undoes that

// strayName is that of the stream which strays try to create.
const strayName = "stray"

// The roles of a site in a virtual host.
const (
	roleOpen    = "open"
	roleStandby = "standby"
	roleMoved   = "moved"
)

// doForStrays returns false for another step.
func (p *sites) doForStrays(s step) bool {
	switch s.verb {
	case "expect":
		p.expectRole(p.site(s.words[0]), s.words[1], s.words[2])
	case "use":
		closeAll(p.openStrays(p.site(s.words[0]), streamName(s.words[1])))
	case "undo":
		p.undoSwitch()
	default:
		return false
	}
	p.synced = false
	return true
}

// straysOf spreads its clients over a site's nodes.
func (p *sites) straysOf(on *site, vhost string) (all []stray) {
	for i := range (strayAddress{vhost: vhost}).strays() {
		all = append(all, strayAddress{world: p.world, machine: on.machines[(p.sent+i)%len(on.machines)], vhost: vhost}.strays()[i])
	}
	return all
}

func closeAll(strays []stray) {
	for _, s := range strays {
		s.close()
	}
}

// openStrays returns clients whose publishers have had a message confirmed, and stay open.
func (p *sites) openStrays(on *site, name streamName) []stray {
	vhost, stream := name.split()
	strays := p.straysOf(on, vhost)
	for _, s := range strays {
		p.sent++
		body := fmt.Sprint("message ", p.sent)
		if err := cmp.Or(s.declare(stream), s.publish(stream, body)); err != nil {
			p.fail("R8: %s is refused on %v: %v", name, s, err)
		}
		if model := p.streams[name]; model != nil && on == p.primary {
			model.messages = append(model.messages, message{p.describe(on, name).NextOffset - 1, body})
		}
	}
	if on == p.primary {
		p.publish(name) // it stores the offset
	}
	return strays
}

// refuseStrays fails if a site confirms a message of the strays, or lets them change its streams. It closes them.
func (p *sites) refuseStrays(on *site, name streamName, role string, strays []stray) {
	defer closeAll(strays)
	vhost, stream := name.split()
	before := p.view(on)
	for _, s := range strays {
		if s.publish(stream, "lost") == nil {
			p.fail("R8: the old site confirms a message to %s on %v", name, s)
		}
		if err := s.declare(stream); err != nil {
			p.fail("R8: a repeated declaration of %s is refused on %v: %v", name, s, err)
		}
		if s.declare(strayName) == nil || s.delete(stream) == nil {
			p.fail("R8: the old site creates or deletes a stream in %q on %v", vhost, s)
		}
		// A standby may be in use for its own streams, so it drops AMQP's messages without a route as any broker does.
		if role == roleMoved && s.publish(strayName, "lost") == nil {
			p.fail("R8: the old site confirms a message to a missing stream on %v", s)
		}
		if k, isKafka := s.(*kafkaStray); isKafka && !k.automatic {
			p.refuseTopics(k, before)
		}
	}
	if s, created := p.view(on).Stream(vhost, strayName); created {
		p.fail("R8: a refused client has created %q", s.Name)
	}
	p.events.add("refused strays", len(strays))
}

func (p *sites) refuseTopics(k *kafkaStray, view *catalog.State) {
	for x := range view.SuperStreamsOf(k.vhost) {
		for _, err := range []error{k.grow(x.Name, len(x.Partitions)+1), k.delete(x.Name)} {
			if err == nil || !strings.Contains(err.Error(), "NOT_CONTROLLER") {
				p.fail("R8: the old site answers a change of the topic %q with %v", x.Name, err)
			}
		}
	}
	if !k.isSentAway(strayName) {
		p.fail("R8: the old site keeps a Kafka client that creates a topic")
	}
}

// checkClosed tries new clients in each virtual host of the model.
func (p *sites) checkClosed(on *site, role string) {
	for _, name := range []streamName{orders, carts} {
		vhost, _ := name.split()
		p.checkStatus(on, vhost, role)
		if s, exists := p.view(on).Stream(name.split()); exists && (s.Mirrored() || s.Fenced) { // a switch may leave it out
			p.refuseStrays(on, name, role, p.straysOf(on, vhost))
		}
	}
}

func (p *sites) checkStatus(on *site, vhost, role string) {
	var c admin.Cluster
	p.get(on.machines[0], "/api/v1/cluster", &c)
	if slices.Contains(c.StandbyVHosts, vhost) != (role == roleStandby) || slices.Contains(c.MovedVHosts, vhost) != (role == roleMoved) {
		p.fail("R8: %q should be %s, but the status has %q as standby and %q as moved", vhost, role, c.StandbyVHosts, c.MovedVHosts)
	}
}

// checkFollower follows the creation of a feed. A former primary stays one until it is promoted again.
func (p *sites) checkFollower() {
	role := roleStandby
	if p.view(p.standby).CheckMoved("/") != nil {
		role = roleMoved
	}
	p.refuseStrays(p.standby, orders, role, p.straysOf(p.standby, "/"))
}

func (p *sites) expectRole(on *site, vhost, role string) {
	for _, s := range p.straysOf(on, vhost) {
		if role == roleOpen {
			for range 2 {
				if err := cmp.Or(s.declare(strayName), s.publish(strayName, "kept"), s.delete(strayName)); err != nil {
					p.fail("R8: a client is refused in %q on %v: %v", vhost, s, err)
				}
			}
		} else if err := s.declare(strayName); err == nil || explains(s) && !strings.Contains(err.Error(), "millrace ") {
			p.fail("R8: a creation in %q on %v gets %v, and no refusal that names the way out", vhost, s, err)
		}
		s.close()
	}
	p.checkStatus(on, vhost, role)
}

// explains reports whether the protocol has a text for the refusal of a creation.
func explains(s stray) bool {
	switch s := s.(type) {
	case *streamStray:
		return false
	case *kafkaStray:
		return !s.automatic
	}
	return true
}

// watchSwitch precedes a switch. The result checks the former primary, once the roles are swapped.
func (p *sites) watchSwitch(how []string) (check func()) {
	strays := p.openStrays(p.primary, orders)
	endRace := func() {}
	if slices.Contains(how, "racing") {
		endRace = p.raceSwitch()
	}
	return func() {
		endRace()
		p.refuseStrays(p.standby, orders, roleMoved, strays)
		if slices.Contains(how, "restart") {
			p.restart(p.standby)
			p.events.add("restarts of a former primary", 1)
		}
		p.checkClosed(p.standby, roleMoved)
	}
}

// raceSwitch keeps creating streams on the primary from the first step of a switch. The result checks that the other site has
// each message that was confirmed.
func (p *sites) raceSwitch() (end func()) {
	racer := &streamStray{strayAddress: strayAddress{world: p.world, machine: p.primary.machines[0], vhost: "/"}}
	standby := p.standby.machines[0].node().AdminParts().Cluster
	var confirmed []string
	var racing sync.WaitGroup
	stop := make(chan struct{})
	racing.Go(func() {
		defer racer.close()
		for i := 0; ; i++ {
			f := standby.View().WholeFeed()
			name := fmt.Sprint("race", i)
			if began := f == nil || f.Switch.Step != catalog.SwitchNone; (began || i == 0) && racer.declare(name) == nil && racer.publish(name, name) == nil {
				confirmed = append(confirmed, name)
			}
			select {
			case <-stop:
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
	time.Sleep(time.Second)
	p.readSource() // for the first stream, or the dry run would not predict the switch
	time.Sleep(pollTime)
	return func() {
		close(stop)
		racing.Wait()
		for _, name := range confirmed {
			if _, exists := p.view(p.primary).Stream("/", name); !exists || len(p.read(p.primary, streamName("/:"+name))) != 1 {
				p.fail("R8: the new primary lacks the message that the old one has confirmed in %q", name)
			}
		}
	}
}

func (p *sites) undoSwitch() {
	p.sync()
	var command sync.WaitGroup
	command.Go(func() { p.command(p.standby, "mirror switch dr") })
	for s, _ := p.view(p.primary).Stream(carts.split()); !s.Mirrored(); s, _ = p.view(p.primary).Stream(carts.split()) {
		time.Sleep(time.Millisecond)
	}
	p.kill(p.standby.machines...)
	command.Wait()
	p.checkClosed(p.primary, roleMoved)
	p.boot(p.standby)
	p.succeed(p.standby, "mirror switch dr --undo")
}

// disksOf stops a site, and returns its data directories.
func (p *sites) disksOf(s *site) (dirs []string) {
	p.kill(s.machines...)
	for _, m := range s.machines {
		dirs = append(dirs, m.dir)
	}
	return dirs
}

func (p *sites) bootFrom(s *site, dirs []string) {
	for i, m := range s.machines {
		m.dir = dirs[i]
	}
	p.boot(s)
}

// bringBackReplaced runs the cluster that a takeover has replaced on the primary's machines for a while. At first it can't
// see the bucket, so it has publishers when it learns of the takeover.
func (p *sites) bringBackReplaced(oldDisks []string) {
	newDisks := p.disksOf(p.primary)
	old := &site{machines: p.primary.machines}
	bucket := strings.TrimPrefix(old.machines[0].settings.bucket, "file://")
	p.must(os.Rename(bucket, bucket+".away"))
	p.bootFrom(old, oldDisks)
	time.Sleep(uploadEvery)
	strays := p.openStrays(old, orders)
	p.checkBalancer(old, http.StatusOK)
	p.must(cmp.Or(os.RemoveAll(bucket), os.Rename(bucket+".away", bucket)))
	if why := p.eventually(siteTimeout, func() string { return unless(p.reports(old.machines[0], "cluster_replaced"), "no problem") }); why != "" {
		p.fail("R8: the old cluster does not notice the takeover")
	}
	p.refuseStrays(old, orders, roleMoved, strays)
	held := p.read(old, orders)

	p.kill(p.leaderOf(old))
	p.boot(old)
	p.checkClosed(old, roleMoved)
	p.checkBalancer(old, http.StatusServiceUnavailable)
	if got := p.read(old, orders); len(got) == 0 || !slices.Equal(got, held) {
		p.fail("R8: the replaced cluster has %v in place of %v", got, held)
	}
	p.succeed(old, "bucket off --yes")
	closeAll(p.openStrays(old, orders))
	p.checkBalancer(old, http.StatusOK)
	p.events.add("returns of a replaced cluster", 1)

	p.kill(old.machines...)
	p.bootFrom(p.primary, newDisks)
}

// checkBalancer also checks that the nodes stay ready, because an orchestrator must keep them running for a failback.
func (p *sites) checkBalancer(on *site, want int) {
	for _, m := range on.machines {
		for path, want := range map[string]int{"/readyz": http.StatusOK, "/readyz?for=balancer": want} {
			if c := p.request(m, http.MethodGet, path, ""); p.await(c) != want {
				p.fail("R8: %s answers %s with %d %s", m.name(), path, c.status, c.body)
			}
		}
	}
}
