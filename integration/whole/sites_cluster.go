package whole

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

const (
	uploadEvery = 10 * time.Second
	// siteTimeout bounds a start, a command and a client's call.
	siteTimeout = 3 * time.Minute
)

// site is one of the two clusters.
type site struct{ machines []*machine }

func (p *sites) newSite(first, nodes int, bucket bool) *site {
	s := &site{}
	for i := range nodes {
		s.machines = append(s.machines, p.machine(first+i))
	}
	var shared settings
	if nodes > 1 {
		shared = settings{join: numbersOf(s.machines), expect: nodes}
	}
	if bucket {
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

// outcome is that of a command.
type outcome struct {
	line, text string
	code       int
}

func (o outcome) says(text string) bool { return strings.Contains(o.text, text) }
func (o outcome) String() string {
	return fmt.Sprintf("millrace %s exits with %d:\n%s", o.line, o.code, o.text)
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
	variables := map[string]string{
		"MILLRACE_ADDR": "http://" + address(on.machines[0].number, httpPort), "MILLRACE_USER": "ops", "MILLRACE_PASSWORD": "ops",
		"MILLRACE_FROM_PASSWORD": p.password, "MILLRACE_NEW_PASSWORD": "any password", "MILLRACE_PROFILE": "none",
	}
	var text strings.Builder
	t := &terminal.Terminal{In: strings.NewReader(""), Out: &text, Err: &text, Getenv: func(name string) string { return variables[name] }}
	ctx, cancel := context.WithTimeout(context.Background(), siteTimeout)
	defer cancel()
	code := cli.Run(ctx, t, strings.Fields(strings.Replace(line, "FROM", "--from-http "+strings.Join(urls, ","), 1)))
	got := outcome{line: line, text: text.String(), code: code}
	p.log.say(fmt.Sprint("on ", on.machines[0].name(), ", ", got))
	return got
}

func (p *sites) succeed(on *site, line string) outcome {
	got := p.command(on, line)
	if got.code != 0 {
		p.fail("a step of the guide fails: %v", got)
	}
	return got
}
