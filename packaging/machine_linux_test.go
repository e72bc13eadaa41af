package main

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

const (
	appPassword   = "only for tests"
	clusterSecret = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
)

var (
	bridge    sync.Once
	addresses atomic.Int32
)

// A machine has its own host name, network and root folder. All machines share one bridge,
// which leads nowhere else.
type machine struct {
	t        *testing.T
	name, ip string
	dir      string // a tmpfs that holds the root folder, the namespaces and the log
	root     string

	// How commands run, and which one starts the node.
	uid, gid    string
	env, server []string
	node        *exec.Cmd
}

func newMachine(t *testing.T, name string) *machine {
	t.Helper()
	if os.Getenv(isolatedVariable) != "yes" {
		t.Skip("this test needs root and namespaces")
	}
	bridge.Do(func() {
		call(t, "ip", "link", "add", "lan", "up", "type", "bridge")
		call(t, "ip", "address", "add", "192.0.2.254/24", "dev", "lan")
	})
	dir, err := os.MkdirTemp("", name) // TestMain removes it, once its mounts are gone
	check(t, err)
	m := &machine{t: t, name: name, dir: dir, root: dir + "/root", uid: "0", gid: "0"}
	check(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=16g")) // a node wants gigabytes to be free
	check(t, tree{"net": plain(nil), "uts": plain(nil), "log": plain(nil)}.save(dir))
	check(t, os.Mkdir(m.root, 0o755))
	call(t, "unshare", "--net="+dir+"/net", "--uts="+dir+"/uts", "hostname", name)
	cable := fmt.Sprint("cable", addresses.Add(1))
	call(t, "ip", "link", "add", cable, "up", "master", "lan", "type", "veth", "peer", "eth0", "netns", dir+"/net")
	m.configure("link", "set", "lo", "up")
	m.configure("link", "set", "eth0", "up")
	m.newAddress()
	t.Cleanup(func() {
		if m.node != nil {
			_ = m.node.Process.Kill()
			_ = m.node.Wait()
		}
		if t.Failed() {
			t.Logf("log of %s:\n%s", name, m.log())
		}
	})
	return m
}

func (m *machine) configure(args ...string) {
	call(m.t, "nsenter", append([]string{"--net=" + m.dir + "/net", "ip"}, args...)...)
}

func (m *machine) newAddress() {
	m.ip = fmt.Sprint("192.0.2.", addresses.Add(1))
	m.configure("address", "flush", "dev", "eth0")
	m.configure("address", "add", m.ip+"/24", "dev", "eth0")
}

// write replaces a file of the machine. It can't follow a link out of the root folder.
func (m *machine) write(path, text string, mode fs.FileMode) {
	root, err := os.OpenRoot(m.root)
	check(m.t, err)
	defer root.Close()
	check(m.t, root.MkdirAll(filepath.Dir("."+path), 0o755))
	check(m.t, root.WriteFile("."+path+".new", []byte(text), mode))
	check(m.t, root.Rename("."+path+".new", "."+path))
}

// introduce lets each machine resolve the names of all, with a domain appended.
func introduce(machines []*machine, domain string) {
	hosts := "127.0.0.1 localhost\n"
	for _, m := range machines {
		hosts += m.ip + " " + m.name + domain + "\n"
	}
	for _, m := range machines {
		m.write("/etc/hosts", hosts, 0o644)
	}
}

func (m *machine) command(words ...string) *exec.Cmd {
	enter := []string{"--net=" + m.dir + "/net", "--uts=" + m.dir + "/uts", "--root=" + m.root, "--wd=" + m.root, "--setuid=" + m.uid, "--setgid=" + m.gid}
	cmd := exec.Command("nsenter", append(enter, words...)...)
	cmd.Env = m.env
	return cmd
}

func (m *machine) run(words ...string) string {
	m.t.Helper()
	return succeed(m.t, m.command(words...))
}

// answers reports whether another machine gets status 200 for a path.
func (m *machine) answers(port any, path string) bool {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: waitTimeout}
	response, err := client.Get(fmt.Sprintf("http://%s:%v%s", m.ip, port, path))
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// await repeats a command until it succeeds.
func (m *machine) await(words ...string) {
	m.t.Helper()
	eventually(m.t, fmt.Sprint(words, " on ", m.name), func() bool { return m.command(words...).Run() == nil })
}

func (m *machine) start() {
	log, err := os.Create(m.dir + "/log")
	check(m.t, err)
	defer log.Close()
	node := m.command(m.server...)
	node.Stdout = log
	node.Stderr = log
	check(m.t, node.Start())
	m.node = node
}

// log returns the output of the node's latest run.
func (m *machine) log() string { return read(m.t, m.dir+"/log") }

// stop sends SIGTERM to the nodes at once, and expects exit code 0 of each.
func stop(machines ...*machine) {
	for _, m := range machines {
		check(m.t, m.node.Process.Signal(syscall.SIGTERM))
	}
	for _, m := range machines {
		kill := time.AfterFunc(waitTimeout, func() { _ = m.node.Process.Kill() })
		check(m.t, m.node.Wait())
		kill.Stop()
	}
}

// leaders returns how many streams a node leads.
func (m *machine) leaders(of *machine) int {
	var member struct{ Leaders int }
	check(m.t, json.Unmarshal([]byte(m.run("millrace", "node", "info", of.name, "-o", "json")), &member))
	return member.Leaders
}

// createOrders creates a stream and a user for it. The user guest can't follow the stream's
// leader to another machine.
func (m *machine) createOrders() {
	m.t.Helper()
	m.run("millrace", "stream", "create", "orders")
	add := m.command("millrace", "user", "add", "app")
	add.Stdin = strings.NewReader(appPassword)
	succeed(m.t, add)
	m.run("millrace", "permission", "set", "app", "--write", ".*", "--read", ".*")
}

func (m *machine) asApp(words ...string) *exec.Cmd {
	cmd := m.command(append(words, "--user", "app")...)
	cmd.Env = slices.Concat(cmd.Env, []string{"MILLRACE_PASSWORD=" + appPassword, "MILLRACE_PASSWORD_FILE="})
	return cmd
}

func (m *machine) publish(line string) {
	m.t.Helper()
	cmd := m.asApp("millrace", "publish", "orders")
	cmd.Stdin = strings.NewReader(line + "\n")
	succeed(m.t, cmd)
}

func (m *machine) consume() string {
	m.t.Helper()
	return succeed(m.t, m.asApp("millrace", "consume", "orders"))
}

// restartLeader checks that a new cluster's first node drains on SIGTERM, and that it serves
// and can lead after its restart.
func restartLeader(t *testing.T, machines []*machine) {
	t.Helper()
	leader, other := machines[0], machines[1]
	leader.await("millrace", "check", "quorum")
	leader.createOrders()
	leader.publish("before")
	leader.await("millrace", "check", "quorum")
	if leader.leaders(leader) != 1 {
		t.Fatal("the node does not lead the stream that it created")
	}
	stop(leader)
	contains(t, leader.log(), "drained: leaders_left=0")
	other.publish("meanwhile")
	leader.start()
	leader.await("millrace", "check", "quorum", other.name)
	leader.run("millrace", "replica", "transfer", "orders", leader.name)
	eventually(t, "the node to lead again", func() bool { return other.leaders(leader) == 1 })
	leader.publish("after")
	contains(t, leader.consume(), "before", "meanwhile", "after")
}
