package harness

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
)

// AwayNode is a node in its own network namespace, so its clients don't come from loopback. It has
// two addresses, which lets a test appear as two different clients.
type AwayNode struct {
	*Node
	// Doors are the node's addresses, and both serve all ports. A client that dials Doors[i] comes
	// from Faces[i].
	Doors, Faces [2]string
	namespace    string
}

// An AwayNode uses the default ports, because its namespace is private.
const (
	awayStream     = "5552"
	awayHTTP       = "7080"
	awayManagement = "15672"
)

// aways numbers the AwayNodes to give each its own subnet. The subnets below awayFirst belong
// to PrepareInNamespaces.
var aways atomic.Int64

const (
	awayFirst = 10
	awayMost  = 50
)

// StartAway is Start in a network namespace, which is removed when the test ends. It skips the test
// if namespaces are unavailable.
func StartAway(t testing.TB, args ...string) *AwayNode {
	t.Helper()
	if why := NoNamespaces(); why != "" {
		t.Skip(why)
	}
	at := awayFirst + int(aways.Add(1)-1)%awayMost
	n := &AwayNode{namespace: fmt.Sprintf("mr%d%s", os.Getpid(), nodeName(at-1))}
	for i := range n.Doors {
		network := fmt.Sprintf("198.%d.%d.", 18+i, byte(os.Getpid()))
		n.Faces[i] = network + fmt.Sprint(4*at+1)
		n.Doors[i] = network + fmt.Sprint(4*at+2)
	}
	if err := n.open(t); err != nil {
		t.Fatal(err)
	}
	n.Node = &Node{
		t: t, command: "dev", Name: "dev", DataDir: t.TempDir(), log: &lockedBuffer{}, enter: []string{"ip", "netns", "exec", n.namespace},
		args: append([]string{"--advertised-host", n.Doors[0]}, args...),
	}
	t.Cleanup(func() {
		n.Kill()
		if t.Failed() {
			t.Logf("log of the node:\n%s", n.Log())
		}
	})
	n.start(net.JoinHostPort("0.0.0.0", awayStream), net.JoinHostPort("0.0.0.0", awayHTTP), net.JoinHostPort("0.0.0.0", awayManagement))
	n.Stream = n.StreamAt(0)
	n.HTTP = "http://" + net.JoinHostPort(n.Doors[0], awayHTTP)
	n.Management = "http://" + net.JoinHostPort(n.Doors[0], awayManagement)
	return n
}

// StreamAt returns the stream protocol's host:port at Doors[door].
func (n *AwayNode) StreamAt(door int) string { return net.JoinHostPort(n.Doors[door], awayStream) }

// Inside runs a millrace command in the node's namespace. The command must succeed.
func (n *AwayNode) Inside(in string, args ...string) string {
	n.t.Helper()
	program, err := Binary()
	if err != nil {
		n.t.Fatal(err)
	}
	c := exec.Command("ip", append([]string{"netns", "exec", n.namespace, program}, args...)...)
	c.Stdin = strings.NewReader(in)
	out, err := c.CombinedOutput()
	if err != nil {
		n.t.Fatalf("millrace %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// AddUser makes a user that may do everything in the virtual host /.
func (n *AwayNode) AddUser(name, password string, tags ...string) {
	n.t.Helper()
	args := []string{"user", "add", name}
	if len(tags) > 0 {
		args = append(args, "--tags", strings.Join(tags, ","))
	}
	n.Inside(password+"\n", args...)
	n.Inside("", "permission", "set", name, "--configure", ".*", "--write", ".*", "--read", ".*")
}

// open creates the namespace and its veth pair.
func (n *AwayNode) open(t testing.TB) error {
	if err := ip("netns", "add", n.namespace); err != nil {
		return err
	}
	mine := n.namespace + "d"
	t.Cleanup(func() { // delete the veth first: deleting the namespace removes it only later
		if err := errors.Join(ip("link", "del", mine), ip("netns", "del", n.namespace)); err != nil {
			t.Error(err)
		}
	})
	problems := []error{ip("link", "add", mine, "type", "veth", "peer", "name", doorName, "netns", n.namespace)}
	for i := range n.Doors {
		problems = append(problems,
			ip("addr", "add", n.Faces[i]+"/30", "dev", mine),
			ip("-n", n.namespace, "addr", "add", n.Doors[i]+"/30", "dev", doorName))
	}
	return errors.Join(append(problems,
		ip("link", "set", mine, "up"), ip("-n", n.namespace, "link", "set", "lo", "up"), ip("-n", n.namespace, "link", "set", doorName, "up"))...)
}
