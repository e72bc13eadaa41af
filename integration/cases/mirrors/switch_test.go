//go:build cases

package mirrors

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// A way leads to a site's HTTP API. A request fails if the gate returns false.
type way struct {
	flag string // for mirror create
	gate atomic.Pointer[func(*http.Request) bool]
}

func wayTo(s rig.Site) *way {
	target, err := url.Parse(s.HTTP)
	harness.Must(s.T, err)
	w, proxy := &way{}, httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	server := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, r *http.Request) {
		if gate := w.gate.Load(); gate != nil && !(*gate)(r) {
			answer.WriteHeader(http.StatusBadGateway)
			return
		}
		proxy.ServeHTTP(answer, r)
	}))
	s.T.Cleanup(server.Close)
	w.flag = "--from-http=" + strings.Replace(server.URL, "//", "//mover@", 1)
	return w
}

func (w *way) set(gate func(*http.Request) bool) { w.gate.Store(&gate) }

// setForStreams is set for a gate that looks at the calls for single streams. It refuses the call for many.
func (w *way) setForStreams(gate func(*http.Request) bool) {
	w.set(func(r *http.Request) bool { return r.URL.Path != "/api/backup/fetch" && gate(r) })
}

// stopAt runs a function before the nth request with the path passes, and returns when it has.
func (w *way) stopAt(path string, nth int32, do func(*http.Request)) (reached chan struct{}) {
	var seen atomic.Int32
	reached = make(chan struct{})
	w.set(func(r *http.Request) bool {
		if r.URL.Path == path && seen.Add(1) == nth {
			do(r)
			close(reached)
		}
		return true
	})
	return reached
}

// switchWorld is a source with a stream in each of two virtual hosts, and its standby. An application
// tries to publish on both sites all the time.
type switchWorld struct {
	t    *testing.T
	a, b rig.Site
	way  *way
	stop func()

	mu        sync.Mutex
	confirmed map[string][]string // the messages, by stream
	moved     map[string]bool     // b has confirmed one
}

var switchedStreams = []string{"one", "two"} // each in the virtual host of its name

func newSwitchWorld(t *testing.T) *switchWorld {
	w := &switchWorld{t: t, confirmed: map[string][]string{}, moved: map[string]bool{}}
	w.a, w.b = twoSites(t)
	w.way = wayTo(w.a)
	addUser(w.a, "app", "app", "management")
	for _, name := range switchedStreams {
		put(w.a, "vhosts/"+name, object{})
		put(w.a, "permissions/"+name+"/app", object{"configure": ".*", "write": ".*", "read": ".*"})
		w.a.Run("stream create", name, "--vhost", name)
	}
	w.b.Run("mirror create dr --all", w.way.flag)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for _, name := range switchedStreams {
		for _, site := range []rig.Site{w.a, w.b} {
			addresses := rig.Site{T: t, Node: &harness.Node{Management: site.Management}} // a restart changes the node
			running.Go(func() { w.publish(ctx, addresses, site == w.b, name) })
		}
	}
	w.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(w.stop)
	w.awaitSource()
	return w
}

func (w *switchWorld) publish(ctx context.Context, site rig.Site, standby bool, stream string) {
	for n, tick := 0, time.Tick(100*time.Millisecond); ctx.Err() == nil; n++ {
		<-tick
		w.mu.Lock()
		moved := w.moved[stream]
		w.mu.Unlock()
		text := fmt.Sprintf("<%t %d>", standby, n)
		if send(site, "app", stream, stream, text) != nil {
			continue
		}
		if moved && !standby {
			w.t.Errorf("R3: the old site confirms a message of %q after the new one has", stream)
		}
		w.mu.Lock()
		w.confirmed[stream] = append(w.confirmed[stream], text)
		w.moved[stream] = w.moved[stream] || standby
		w.mu.Unlock()
	}
}

// awaitSource waits until the old site takes messages for all streams.
func (w *switchWorld) awaitSource() {
	for _, name := range switchedStreams {
		rig.Retry(w.t, time.Minute, func() error { return send(w.a, "app", name, name, "probe") })
	}
}

// check demands that the new site takes messages, and has every one that either site has confirmed.
func (w *switchWorld) check() {
	rig.Eventually(w.t, "the new site confirms", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.moved["one"] && w.moved["two"]
	})
	w.stop()
	for _, name := range switchedStreams {
		if send(w.a, "app", name, name, "late") == nil {
			w.t.Errorf("R3: the old site still takes messages for %q", name)
		}
		stored := w.b.Node.Run(w.t, "consume", name, "--vhost", name, "--raw", "--offset", "first", "--user", "app", "--password-file", rig.WriteFile(w.t, "password", "app")).Want(0)
		for _, text := range w.confirmed[name] {
			if !strings.Contains(stored, text) {
				w.t.Fatalf("R3: %q lacks the confirmed message %s", name, text)
			}
		}
	}
}

func (w *switchWorld) start(args ...string) *harness.Command {
	return w.b.StartCommand(w.t, nil, append([]string{"mirror", "switch", "dr"}, args...)...)
}

// interrupt starts the command, and kills its victim when the source is about to get a request.
func (w *switchWorld) interrupt(victim, path string, nth int32, args ...string) {
	started := make(chan *harness.Command, 1)
	reached := w.way.stopAt(path, nth, func(r *http.Request) {
		w.kill(victim, <-started)
		if victim == "command" { // hold the request, or the standby may finish the switch before it notices the kill
			select {
			case <-r.Context().Done():
			case <-w.t.Context().Done():
			}
		}
	})
	c := w.start(args...)
	started <- c
	select {
	case <-reached:
	case <-time.After(2 * time.Minute):
		w.t.Fatalf("the source has not got %s:\n%s%s", path, c.Out(), c.Err())
	}
	w.revive(c)
}

func (w *switchWorld) kill(victim string, c *harness.Command) {
	switch victim {
	case "command":
		c.Signal(syscall.SIGKILL)
	case "standby":
		w.b.Kill()
	case "source":
		w.a.Kill()
	}
}

func (w *switchWorld) revive(c *harness.Command) {
	for _, site := range []rig.Site{w.a, w.b} {
		if !site.Running() {
			site.Restart()
		}
	}
	c.Wait(3 * time.Minute)
}

// finish runs the switch again, unless the interrupted one has ended the feed.
func (w *switchWorld) finish() {
	if len(rig.GetJSON[mirror.Report](w.t, w.b.Node, mirror.Path).Feeds) > 0 {
		w.b.Run("mirror switch dr")
	}
	w.check()
}

// The command or either site is killed during a switch. The two sites never confirm at the same
// time, and no message is lost.
func TestSwitch_canBeFinishedAfterAKillAtAnyStep(t *testing.T) {
	t.Parallel()
	const demote, open, fenced = mirror.Path + "/demote", mirror.Path + "/promote", "/api/v1/streams"
	const line = "decided the switch of feed"
	afterDecision := func(w *switchWorld) (unfinished bool) {
		c := w.start()
		for end := time.Now().Add(2 * time.Minute); !strings.Contains(w.b.Log(), line); time.Sleep(200 * time.Microsecond) {
			if time.Now().After(end) {
				w.t.Fatalf("the log lacks %q:\n%s%s", line, c.Out(), c.Err())
			}
		}
		w.kill("standby", c)
		w.revive(c)
		return len(rig.GetJSON[mirror.Report](w.t, w.b.Node, mirror.Path).Feeds) > 0
	}
	for name, interrupt := range map[string]func(*switchWorld){
		"before the demotion": func(w *switchWorld) { w.interrupt("standby", demote, 1) },
		"within the demotion": func(w *switchWorld) { w.interrupt("source", demote, 2) },
		"in the audit, and undone": func(w *switchWorld) {
			w.interrupt("command", fenced, 1)
			w.b.Expect(7, "is unfinished", "mirror promote dr")
			w.b.Expect(7, "is unfinished", "mirror delete dr")
			w.b.Expect(0, "2 streams opened on the source", "mirror switch dr --undo")
			w.awaitSource()
		},
		"within the undo": func(w *switchWorld) {
			w.interrupt("standby", fenced, 1)
			w.interrupt("standby", open, 2, "--undo")
			remedy := rig.AwaitProblem(w.t, w.b.Node, "switch_unfinished")
			remedy.Run("mirror switch dr", "2 streams promoted")
			remedy.Ends()
		},
		"after the decision": func(w *switchWorld) {
			if afterDecision(w) {
				w.b.Expect(7, "can only be finished", "mirror switch dr --undo")
			}
		},
		"within the promotion": func(w *switchWorld) {
			if afterDecision(w) && len(rig.GetJSON[mirror.Report](w.t, w.b.Node, mirror.Path).Mirrors) == 2 {
				w.b.Await("one", mirror.CaughtUp, 0)
				w.b.Run("mirror promote dr --force --no-hole --vhost one") // no kill can be aimed between two promotions
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newSwitchWorld(t)
			interrupt(w)
			w.finish()
		})
	}
}

// A switch refuses before or after the demotion. The source stays open, or the printed command
// opens it again.
func TestSwitch_leavesTheSourceOpenIfItRefuses(t *testing.T) {
	t.Parallel()
	w := newSwitchWorld(t)
	w.b.Run("policy set cap . --vhost one --operator --max-bytes 1GB --yes")
	w.b.Expect(7, "it keeps less than its source", "mirror switch dr")
	if strings.Contains(w.a.Log(), "demoted stream:") {
		t.Error("the switch has stopped publishers before it refused")
	}
	// Stored offsets can be compared only when the source is still.
	w.a.Run("stream create closed --vhost one")
	w.a.Run("stream demote closed --vhost one")
	w.a.Run("tracking set two c 0 --vhost two")
	rig.Eventually(t, "R3: the offset is copied", func() bool { return strings.Contains(w.b.Run("tracking list two --vhost two -o name"), "c") })
	w.b.Run("tracking set two c 1 --vhost two --yes")
	w.b.Expect(7, `"c" has 1 here and 0 there`, "mirror switch dr --shorten-retention")
	w.awaitSource()
	w.a.Expect(0, "a mirror", "stream describe closed --vhost one")

	report := w.b.Run("mirror switch dr --shorten-retention --accept offsets")
	w.check()
	password := filepath.Join(t.TempDir(), "password")
	harness.Must(t, os.WriteFile(password, []byte(rig.SourcePassword), 0o600))
	_, back, _ := strings.Cut(report, "run there:\n  millrace ")
	w.a.Run(strings.Replace(back, "FILE", password, 1))
	w.a.Expect(0, "3 streams promoted", "mirror switch dr")
	w.awaitSource()
}

// An offset that was changed on the standby stays different, so the dry run refuses as the switch does.
func TestSwitch_dryRunSeesAnOffsetSetHere(t *testing.T) {
	t.Parallel()
	w := newSwitchWorld(t)
	w.a.Run("tracking set two c 0 --vhost two")
	rig.Eventually(t, "R3: the offset is copied", func() bool { return strings.Contains(w.b.Run("tracking list two --vhost two -o name"), "c") })
	w.b.Run("tracking set two c 1 --vhost two --yes")
	w.b.Expect(7, `"c" has 1 here and 0 there`, "mirror switch dr --dry-run")
	w.b.Run("mirror switch dr --dry-run --accept offsets")

	w.a.Run("tracking set two c first --vhost two --yes")
	rig.Eventually(t, "R3: the start is copied", func() bool { return strings.Contains(w.b.Run("tracking list two --vhost two -o json"), `"unstored"`) })
	w.b.Run("mirror switch dr --dry-run")
	w.b.Run("tracking set two c 1 --vhost two --yes")
	w.b.Expect(7, `"c" has 1 here and the start there`, "mirror switch dr --dry-run")
}

// The new site may be lost before the old one follows it.
func TestSwitch_forcedReturnUsesNoOffsetTwice(t *testing.T) {
	t.Parallel()
	w := newSwitchWorld(t)
	w.interrupt("command", "/api/v1/streams", 1)
	w.b.Run("mirror switch dr --undo")
	if text := w.a.Run("stream describe one --vhost one -o json"); strings.Contains(text, "continues_at") || strings.Contains(text, "skipped_offsets") {
		t.Errorf("the undo has left a hole:\n%s", text)
	}
	w.a.Run("stream create closed --vhost one")
	w.a.Run("stream demote closed --vhost one")
	w.finish()
	w.b.Kill()
	for _, name := range []string{"closed", "one"} {
		if gap := promoteOne(w.a, "--force --vhost one --stream "+name); gap[1] <= gap[0] {
			t.Errorf("R3: %s continues at %d, without a hole", name, gap[1])
		}
	}
}

// A switch keeps a raised replication factor, and applies the source's trim. The switch back has nothing to say about that.
func TestSwitch_keepsReplicasAndNamesTrimmedMessages(t *testing.T) {
	t.Parallel()
	a, b := rig.Site{T: t, Node: harness.Start(t)}, rig.Site{T: t, Node: harness.StartCluster(t, 3).Nodes[0]}
	addUser(a, "mover", rig.SourcePassword, "administrator")
	addUser(b, "mover", rig.SourcePassword, "administrator")
	conn := a.Connect()
	harness.Must(t, conn.Create(t.Context(), "s", map[string]string{"initial-cluster-size": "1", "stream-max-segment-size-bytes": "65536"}))
	for id := range uint64(20) {
		publish(t, conn, "s", "", id)
	}
	b.Run("mirror create dr", from(a))
	b.Await("s", mirror.CaughtUp, 20)
	a.Run("replica count s 3")
	a.Run("stream trim s --before 10 --yes")

	b.Expect(0, "offsets 0 to 9, which the source has trimmed", "mirror switch dr")
	same(t, "R6: the messages", len(messages(b, "s", 20)), 10)
	rig.Eventually(t, "it has three replicas", func() bool { return len(describe(b, "s").Replicas) == 3 })
	a.Run("mirror create back", from(b))
	a.Expect(0, "it has 1 replica, and its source 3", "mirror switch back --dry-run")
	same(t, "a finding about the trim", strings.Contains(a.Run("mirror switch back"), "trimmed"), false)
}
