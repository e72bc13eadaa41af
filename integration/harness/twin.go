package harness

import "net"

// Twin prepares, but does not start, a second process with a node's name. It has its own ports and
// data directory.
func (c *Cluster) Twin(of *Node, dir string) *Node {
	c.t.Helper()
	at := freePorts(c.t, 4)
	twin := &Node{
		t: c.t, Name: of.Name, DataDir: dir, log: &lockedBuffer{}, command: of.command, args: of.args,
		Stream: at[0], HTTP: "http://" + at[1], Management: "http://localhost:0", Peers: at[2], Gossip: at[3],
	}
	host, _, _ := net.SplitHostPort(at[2])
	twin.where = []string{"--node-addr", at[2], "--node-advertised", at[2], "--gossip-addr", at[3], "--advertised-host", host}
	c.t.Cleanup(func() {
		twin.Kill()
		if c.t.Failed() {
			c.t.Logf("log of the second %s:\n%s", twin.Name, twin.Log())
		}
	})
	return twin
}
