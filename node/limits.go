package node

import (
	"context"
	"math"
	"os"
	"runtime/debug"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/budget"
	"github.com/millrace/millrace/node/machine"
	"github.com/millrace/millrace/node/web"
)

// limits are what the node may take of the machine, and what it gives of that to its
// clients. They are set before anything else is done.
type limits struct {
	// clients bounds what all connections of the stream and HTTP ports hold.
	clients *budget.Budget
	// http lets connections of the HTTP ports in.
	http *web.Guard
	// cache is how many bytes of messages are kept for readers; 0: the store's default.
	cache int64
	// segments is how many segment files are open at a time; 0: the store's default.
	segments int
}

const (
	// memoryPercent of what the process may use is the Go runtime's. The kernel needs
	// the rest for sockets' buffers and for the pages of files.
	memoryPercent = 75
	// clientsPart of that is for connections: 1/4. Go needs up to twice of what is in
	// use before it collects garbage, and the node has streams and caches besides.
	clientsPart = 4
	// clientsMemoryMax bounds it on large machines, whose memory does more as page
	// cache. clientsMemoryMin has place for a dozen busy connections.
	clientsMemoryMax = 1 << 30
	clientsMemoryMin = 32 << 20
	// cachePart of the memory keeps the latest messages for readers: 1/8, up to the
	// store's default.
	cachePart     = 8
	cacheBytesMax = 64 << 20
)

// takeLimits finds out what the node may use.
func (n *Node) takeLimits(context.Context) error {
	found := machine.Memory(os.DirFS("/"))
	switch {
	case n.config.MemoryLimit > 0:
		found = machine.Limit{Bytes: n.config.MemoryLimit, From: "memory.limit"}
		n.memory.limit = found.Bytes
	case os.Getenv("GOMEMLIMIT") != "":
		if set := debug.SetMemoryLimit(-1); set < math.MaxInt64 { // else it is off
			found = machine.Limit{Bytes: set, From: "GOMEMLIMIT"}
			n.memory.limit = set
		}
	default:
		n.memory.limit = found.Bytes / 100 * memoryPercent
	}
	if n.memory.limit > 0 {
		debug.SetMemoryLimit(n.memory.limit)
		n.limits.cache = min(n.memory.limit/cachePart, cacheBytesMax)
	}
	most := max(clientsMemoryMax, 2*n.config.Broker.UnconfirmedBytesNode)
	if n.memory.limit > 0 {
		most = min(most, max(n.memory.limit/clientsPart, clientsMemoryMin))
	}
	n.limits.clients = budget.New(most)
	n.log.Info("memory", "limit", humanize.IBytes(uint64(n.memory.limit)), "from", found.From, "for_connections", humanize.IBytes(uint64(most)))
	n.shareFiles(machine.Files())
	return nil
}

// The node keeps filesOwnEighths of the files that it may open for its logs, segments
// and links, and filesOwnMax at most: the store has 1,024 segments open, and each link
// and each raft log some.
const (
	filesOwnEighths = 3
	filesOwnMax     = 4096
	// httpPart of what is left is for connections of the HTTP ports: 1/5 at most.
	httpPart = 5
)

// shareFiles bounds connections so that they never take the files that logs need.
func (n *Node) shareFiles(all int64) {
	operators := n.config.HTTPConnections
	defer func() { n.limits.http = web.NewGuard(operators, n.limits.clients) }()
	if all == 0 {
		return
	}
	own := min(all*filesOwnEighths/8, filesOwnMax)
	n.limits.segments = int(own / 4)
	clients := int(all - own)
	operators = min(operators, clients/httpPart)
	clients -= operators
	if asked := n.config.Broker.Connections; asked > clients {
		n.log.Warn("the limit of open files allows fewer connections than stream.connections: raise it (LimitNOFILE of the service, ulimit -n)",
			"files", all, "connections", clients, "stream.connections", asked)
		n.config.Broker.Connections = clients
	}
}
