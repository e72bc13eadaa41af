package whole

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

const (
	uploadEvery = 10 * time.Second
	// siteTimeout bounds a start, a command and a client's call.
	siteTimeout = 3 * time.Minute
)

// site is one of the two clusters.
type site struct{ machines []*machine }

func (p *sites) newSite(first, nodes int, parts []string) *site {
	s := &site{}
	for i := range nodes {
		s.machines = append(s.machines, p.machine(first+i))
	}
	var shared settings
	if nodes > 1 {
		shared = settings{join: numbersOf(s.machines), expect: nodes}
	}
	shared.allPorts = true
	shared.kafka = slices.Contains(parts, "kafka")
	if slices.Contains(parts, "bucket") {
		shared.bucket = "file://" + p.newDir()
	}
	for _, m := range s.machines {
		m.settings = shared
	}
	p.found(s)
	return s
}

// found starts a new cluster on a site's machines.
func (p *sites) found(s *site) {
	p.kill(s.machines...)
	for _, m := range s.machines {
		m.dir = ""
	}
	p.boot(s)
	p.putAdministrator(s, "guest", "guest")
	p.putAdministrator(s, "ops", "ops")
}

// boot starts the nodes that don't run, and gives the streams time for their elections.
func (p *sites) boot(s *site) {
	for _, m := range s.machines {
		p.start(m)
	}
	p.leaderOf(s)
	time.Sleep(3 * time.Second)
}

// leaderOf waits until all nodes run, and one leads the metadata.
func (p *sites) leaderOf(s *site) (leader *machine) {
	why := p.eventually(siteTimeout, func() string {
		why := "the metadata has no leader"
		for _, m := range s.machines {
			if m.node() == nil {
				return fmt.Sprint(m.name(), " does not start: ", m.exit())
			}
			if m.node().AdminParts().Cluster.RaftStatus().Leads {
				leader = m
				why = ""
			}
		}
		return why
	})
	if why != "" {
		p.fail("M5: %s", why)
	}
	return leader
}

func (p *sites) view(s *site) *catalog.State { return p.leaderOf(s).node().AdminParts().Cluster.View() }

func (p *sites) putAdministrator(s *site, name, password string) {
	user := &catalog.PutUser{Name: name, Hash: cheapHash(password), Tags: []string{catalog.AdministratorTag}}
	result, err := p.leaderOf(s).node().AdminParts().Cluster.Propose(context.Background(), user)
	p.must(cmp.Or(err, result.Err()))
}

// command runs the command line as the user ops.
func (p *sites) command(on *site, line string) outcome {
	other := p.primary
	if on == other {
		other = p.standby
	}
	var urls []string
	for _, m := range other.machines {
		urls = append(urls, "http://mover@"+address(m.number, httpPort))
	}
	line = strings.Replace(line, "FROM", "--from-http "+strings.Join(urls, ","), 1)
	return p.runCommand(on.machines[0], line, map[string]string{
		"MILLRACE_USER": "ops", "MILLRACE_PASSWORD": "ops", "MILLRACE_FROM_PASSWORD": p.password, "MILLRACE_NEW_PASSWORD": "any password",
	})
}

func (p *sites) succeed(on *site, line string) outcome {
	got := p.command(on, line)
	if got.code != 0 {
		p.fail("a step of the guide fails: %v", got)
	}
	return got
}
