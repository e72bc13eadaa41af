package harness

import "slices"

// DropFlag takes a flag and its value off the command line of the node's later starts.
func (n *Node) DropFlag(flag string) {
	if at := slices.Index(n.args, flag); at >= 0 {
		n.args = slices.Concat(n.args[:at], n.args[at+2:])
	}
}
