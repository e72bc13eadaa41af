package harness

import (
	"slices"
	"strings"
)

// DropFlag takes a flag and its value off the command line of the node's later starts.
func (n *Node) DropFlag(flag string) {
	if at := slices.Index(n.args, flag); at >= 0 {
		n.args = slices.Concat(n.args[:at], n.args[at+2:])
	}
}

// JoinByIP makes the join lists of later starts name 127.0.0.1, while the nodes keep advertising localhost.
func (c *Cluster) JoinByIP() {
	for _, n := range c.Nodes {
		list := &n.args[slices.Index(n.args, "--join")+1]
		*list = strings.ReplaceAll(*list, "localhost", "127.0.0.1")
	}
}
