package harness

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// namespace is one node's network namespace. It has two interfaces: "plug" is a TAP device that
// leads to the other nodes, and "door" is a veth for clients. The test holds the other end of both.
//
//	198.19.K.I   plug   other nodes, by way of Wires
//	198.18.K.…   door   clients, in the test's own network
type namespace struct {
	name string // of the namespace
	node string
	net  byte // K, the same for all namespaces of a process
	at   int  // I, starting at 1
	plug *os.File
	out  bool // the plug interface is down
}

const (
	plugName = "plug"
	doorName = "door"
	// namespaces is the folder where ip keeps named namespaces.
	namespaces = "/run/netns"
)

// NoNamespaces returns why this process can't create network namespaces, or "" if it can.
func NoNamespaces() string { return triedNamespaces() }

var triedNamespaces = sync.OnceValue(tryNamespaces)

func tryNamespaces() string {
	if os.Getuid() != 0 {
		return "network namespaces need root"
	}
	if _, err := exec.LookPath("ip"); err != nil {
		return "network namespaces need the ip tool (iproute2)"
	}
	tun, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	if err != nil {
		return fmt.Sprintf("lines between network namespaces need TAP devices: %v", err)
	}
	_ = tun.Close()
	trial := fmt.Sprintf("mr%dtry", os.Getpid())
	if err := ip("netns", "add", trial); err != nil {
		return err.Error()
	}
	if err := ip("netns", "del", trial); err != nil {
		return err.Error()
	}
	return ""
}

// PrepareInNamespaces gives each node a network namespace, and does not start the nodes.
func PrepareInNamespaces(t testing.TB, n int, secret bool, args ...string) (*Cluster, *Wires) {
	t.Helper()
	sweep(t)
	var nodes []*namespace
	for i := range n {
		ns, err := openNamespace(t, i)
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, ns)
	}
	for _, ns := range nodes {
		if err := ns.addNeighbors(nodes); err != nil {
			t.Fatal(err)
		}
	}
	w := joinPlugs(t, nodes)
	t.Cleanup(func() { // runs after the nodes stop and before the namespaces are removed
		for _, ns := range nodes {
			_ = ns.plug.Close()
		}
		w.ended.Wait()
	})
	var places []nodeLocation
	for _, ns := range nodes {
		places = append(places, nodeLocation{
			stream: net.JoinHostPort(ns.door(), "5552"), http: net.JoinHostPort(ns.door(), "7080"), host: ns.door(),
			node: net.JoinHostPort(ns.addr(), "7081"), advertised: net.JoinHostPort(ns.addr(), "7081"), gossip: net.JoinHostPort(ns.addr(), "7946"),
			// "ip netns exec" would copy all mounts, and so keep a disk alive after its power loss.
			enter: []string{"nsenter", "--net=" + filepath.Join(namespaces, ns.name)},
		})
	}
	prove := issued
	if secret {
		prove = sharedSecret
	}
	return prepareCluster(t, places, prove, append([]string{"--stream-loopback-users", "nobody"}, args...)), w
}

// issued is the identity that uses certificates from "millrace cert".
func issued(c *Cluster, dir string) func(node string) []string {
	t := c.t
	t.Helper()
	path, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.Command(path, args...).CombinedOutput(); err != nil {
			t.Fatalf("millrace %s: %v: %s", strings.Join(args, " "), err, out)
		}
	}
	run("cert", "init-ca", "namespaces", "--out", dir)
	return func(node string) []string {
		run("cert", "issue", node, "--ca", dir, "--out", dir)
		return []string{
			"--node-tls-cert", filepath.Join(dir, node+".crt"), "--node-tls-key", filepath.Join(dir, node+".key"),
			"--node-tls-ca", filepath.Join(dir, "ca.crt"),
		}
	}
}

// openNamespace creates node i's namespace, which is removed when the test ends.
func openNamespace(t testing.TB, i int) (*namespace, error) {
	n := &namespace{name: fmt.Sprintf("mr%d%s", os.Getpid(), nodeName(i)), node: nodeName(i), net: byte(os.Getpid()), at: i + 1}
	if err := ip("netns", "add", n.name); err != nil {
		return nil, err
	}
	mine := n.name + "d"
	t.Cleanup(func() { // delete the veth first: deleting the namespace removes it only later
		if err := errors.Join(ip("link", "del", mine), ip("netns", "del", n.name)); err != nil {
			t.Error(err)
		}
	})
	var err error
	if n.plug, err = openPlug(n.name); err != nil {
		return nil, fmt.Errorf("plug of %s: %w", n.name, err)
	}
	return n, errors.Join(
		ip("link", "add", mine, "type", "veth", "peer", "name", doorName, "netns", n.name),
		ip("addr", "add", fmt.Sprintf("198.18.%d.%d/30", n.net, 4*n.at+1), "dev", mine),
		ip("link", "set", mine, "up"),
		ip("-n", n.name, "link", "set", "lo", "up"),
		ip("-n", n.name, "addr", "add", n.door()+"/30", "dev", doorName),
		ip("-n", n.name, "link", "set", doorName, "up"),
		ip("-n", n.name, "addr", "add", n.addr()+"/24", "dev", plugName),
		ip("-n", n.name, "link", "set", plugName, "address", n.mac().String(), "mtu", strconv.Itoa(wiresMTU), "up"))
}

// addNeighbors adds static ARP entries for the other nodes. ARP needs both directions, so it would fail
// across a one-way cut.
func (n *namespace) addNeighbors(nodes []*namespace) error {
	var problems []error
	for _, other := range nodes {
		if other != n {
			problems = append(problems, ip("-n", n.name, "neigh", "replace", other.addr(), "lladdr", other.mac().String(), "dev", plugName, "nud", "permanent"))
		}
	}
	return errors.Join(problems...)
}

// addr is the node's address for other nodes, and door is its address for clients.
func (n *namespace) addr() string { return fmt.Sprintf("198.19.%d.%d", n.net, n.at) }
func (n *namespace) door() string { return fmt.Sprintf("198.18.%d.%d", n.net, 4*n.at+2) }

// mac is the plug's address; its last byte is the node's number.
func (n *namespace) mac() net.HardwareAddr { return net.HardwareAddr{2, 0, 0, 0, 0, byte(n.at)} }

// openPlug creates a TAP device in a namespace and returns our end. Namespaces apply per thread, so
// a locked thread enters it and returns.
func openPlug(namespace string) (plug *os.File, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		var back bool
		if plug, back, err = openPlugHere(namespace); back {
			runtime.UnlockOSThread()
		} // else the thread ends with its goroutine
	}()
	<-done
	return plug, err
}

func openPlugHere(namespace string) (plug *os.File, back bool, err error) {
	home, err := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, true, err
	}
	defer unix.Close(home)
	there, err := unix.Open(filepath.Join(namespaces, namespace), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, true, err
	}
	defer unix.Close(there)
	if err := unix.Setns(there, unix.CLONE_NEWNET); err != nil {
		return nil, true, err
	}
	defer func() { back = unix.Setns(home, unix.CLONE_NEWNET) == nil }()
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, false, err
	}
	request, err := unix.NewIfreq(plugName)
	if err == nil {
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, false, err
	}
	return os.NewFile(uintptr(fd), namespace+" "+plugName), false, nil
}

// namespaceName matches our namespaces and captures the pid of their creator.
var namespaceName = regexp.MustCompile(`^mr(\d+)(n\d+|try)$`)

// sweep removes the namespaces that killed test processes left behind.
func sweep(t testing.TB) {
	t.Helper()
	entries, err := os.ReadDir(namespaces)
	if err != nil {
		return // the folder does not exist before the first namespace
	}
	for _, e := range entries {
		found := namespaceName.FindStringSubmatch(e.Name())
		if found == nil {
			continue
		}
		maker, _ := strconv.Atoi(found[1])
		if maker != os.Getpid() && syscall.Kill(maker, 0) == nil {
			continue
		}
		t.Logf("removing namespace %s, whose maker is gone", e.Name())
		if out, err := exec.Command("ip", "netns", "pids", e.Name()).Output(); err == nil {
			for pid := range strings.FieldsSeq(string(out)) {
				if number, err := strconv.Atoi(pid); err == nil {
					_ = syscall.Kill(number, syscall.SIGKILL) // an orphaned node
				}
			}
		}
		if err := ip("netns", "del", e.Name()); err != nil {
			t.Error(err)
		}
	}
}

// ip runs the tool of that name.
func ip(args ...string) error {
	out, err := exec.Command("ip", args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}
