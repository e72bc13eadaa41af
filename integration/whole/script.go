package whole

import (
	"fmt"
	"strings"
)

// A Script has one step in each line. A line that starts with # is a comment. Nodes are named n1 to n250.
//
//	set NODES KEY=VALUE…    settings for the next start: join=n1,n2 or join=none, expect=3, rack=a, replace-after=10s,
//	                        advertise=ip, name, typo or wrong-ip, join-by=ip, name or shared
//	latency SEED            gives each machine a random delay of up to 2 ms
//	traffic STREAMS PERIOD  starts the application; workload.go has its parts and its other steps
//	kafka ADDRESSES         turns the Kafka port on; kafka.go has the steps of its clients
//	start NODES             starts those that don't run, and does not wait
//	stop NODES              sends SIGTERM, and does not wait
//	kill NODES              is kill -9
//	lose NODES              kills nodes for good
//	cut NODES               lets these nodes reach only each other, and clients
//	heal                    ends the cut
//	close NODE, open NODE   blocks or allows the calls of other nodes to it
//	isolate NUMBER DURATION cuts that process of the application off from all nodes for so long
//	roll                    restarts the running nodes one after the other
//	lookups HOW             makes name lookups slow, stale or fast
//	swap NODE NODE          kills both, and exchanges their IP addresses; one may be a machine that never starts
//	succeed OLD NEW         kills a node, and starts an empty one at its address; see addresses_reuse.go
//	strangers               runs two empty nodes of another cluster for a while, on machines that are no members
//	namesake                runs an empty node with a member's name on such a machine, while the members restart
//	rehost NODE SPARE       kills the node, and gives it an empty disk and the address of a machine that never starts
//	unwiped NODE most|all   kills all nodes, and starts most or all beside the host that this node had before rehost
//	invite NODE via NODE    runs cluster join with that node's address
//	empty NODE              kills the node and empties its disk
//	copy NODE               takes a snapshot of its disk
//	restore NODE            kills the node and brings that snapshot back
//	recover NODE            kills the node and runs cluster recover on its disk
//	remove NODES [via NODE] calls the HTTP API, by default on the first ready node that is not named
//	drain NODE [via NODE]   likewise
//	undrain NODE [via NODE] likewise
//	define [via NODE]       likewise creates or deletes a stream or a virtual host
//	go CALL                 makes one of those four calls without waiting for its answer
//	wait DURATION           lets time pass
//	await NUMBER|"TEXT"     waits up to 5 s for so many log lines of package cluster, or for one with that text
//	await ready NODES       likewise waits until so many nodes have said that they are ready
//	quorum                  checks M2, if its conditions hold, and M6
//	settle                  ends all faults, and checks M5 to M7
//	expect …                waits for a condition; see expect.go
//	idle DURATION           lets time pass, and prints the traffic of each node
//
// Every run ends with settle, and then checks M3 and M4.
type Script string

// step is one line of a script.
type step struct {
	line  string
	verb  string
	nodes []int    // the arguments that name nodes, except via
	words []string // the other arguments
	via   int      // 0 if the step names none
	async bool
}

func (s Script) steps() (steps []step) {
	for line := range strings.Lines(string(s)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			steps = append(steps, parseStep(line))
		}
	}
	return steps
}

func parseStep(line string) step {
	s := step{line: line}
	line, s.async = strings.CutPrefix(line, "go ")
	line, quoted, hasText := strings.Cut(line, ` "`)
	fields := strings.Fields(line)
	s.verb = fields[0]
	for i, field := range fields[1:] {
		switch node := nodeNumber(field); {
		case node > 0 && fields[i] == "via":
			s.via = node
		case node > 0:
			s.nodes = append(s.nodes, node)
		case field != "via":
			s.words = append(s.words, field)
		}
	}
	if hasText {
		s.words = append(s.words, strings.TrimSuffix(quoted, `"`))
	}
	return s
}

func nodeName(node int) string { return fmt.Sprint("n", node) }

// nodeNumber returns 0 for a word that names no node.
func nodeNumber(word string) (node int) {
	if _, err := fmt.Sscanf(word, "n%d", &node); err != nil || word != nodeName(node) || node > machinesMax {
		return 0
	}
	return max(node, 0)
}

func nodeNames(nodes []int, separator string) string {
	names := make([]string, len(nodes))
	for i, node := range nodes {
		names[i] = nodeName(node)
	}
	return strings.Join(names, separator)
}
