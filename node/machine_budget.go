package node

import (
	"cmp"
	"context"
	"math"
	"os"
	"runtime/debug"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/vfs"
)

// limits divides the machine's memory and files among the node's parts.
type limits struct {
	// clients bounds the memory of all stream and HTTP connections.
	clients *admission.Budget
	// http bounds the number of HTTP connections.
	http *admission.HTTPGuard
	// cache is how many bytes of messages are kept for readers; 0: the store's default.
	cache int64
	// cleaner bounds the cleaner's table of keys; 0: its default.
	cleaner int64
	// replay is how many bytes of the page cache the readers of old messages may fill.
	replay int64
	// bucket bounds the buffers for the bucket.
	bucket int64
	// segments is how many segment files are open at a time; 0: the store's default.
	segments int
	// deleted is how many deleted files stay open while they are freed in steps.
	deleted int
	// spool has the temporary files of slow clients.
	spool *socket.Spool
}

const (
	// The Go runtime gets memoryPercent of the process's memory. The kernel needs the rest
	// for socket buffers and the page cache.
	memoryPercent = 75
	// Connections get 1/clientsPart of that. The heap can double between collections, and
	// streams and caches need memory too.
	clientsPart = 4
	// clientsMemoryMax applies on large machines, where memory is more useful as page cache.
	// clientsMemoryMin is enough for a dozen busy connections.
	clientsMemoryMax = 1 << 30
	clientsMemoryMin = 32 << 20
	// The cache of recent messages gets 1/cachePart, up to cacheBytesMax. Readers that are
	// further behind are served from the page cache.
	cachePart     = 8
	cacheBytesMax = 32 << 20
	// The cleaner's table gets 1/cleanerPart, up to its default. A smaller one costs further passes over the log.
	cleanerPart = 8
	// The bucket's buffers get 1/bucketPart, up to bucket.memory.
	bucketPart = 4
	// Replays get 1/replayPart of the machine's memory as page cache, so that live streams keep their
	// pages. replayBytesDefault applies where the machine does not tell its memory.
	replayPart         = 4
	replayBytesDefault = 1 << 30
)

// setLimits derives the limits from the settings and the machine. The shares of the cache and of
// connections stay as they are at the start, because a smaller one would close connections.
func (n *Node) setLimits(context.Context) error {
	root := os.DirFS("/")
	found := machineMemory(root)
	limit := int64(0)
	switch {
	case n.config.MemoryLimit > 0:
		found.From = "memory.limit"
		limit = n.config.MemoryLimit
	case os.Getenv("GOMEMLIMIT") != "":
		if set := debug.SetMemoryLimit(-1); set < math.MaxInt64 { // else it is off
			found.From = "GOMEMLIMIT"
			limit = set
		}
	default:
		limit = found.share()
		n.tasks.run(func(ctx context.Context) { n.memory.follow(ctx, root, n.log) })
	}
	forClients := max(clientsMemoryMax, 2*n.config.Broker.UnconfirmedBytesNode)
	n.limits.bucket = n.config.Bucket.MemoryBytes
	if limit > 0 {
		n.limits.bucket = min(n.limits.bucket, limit/bucketPart)
		n.memory.setLimit(limit)
		n.limits.cache = min(limit/cachePart, cacheBytesMax)
		n.limits.cleaner = min(limit/cleanerPart, segstore.TableBytesDefault)
		forClients = min(forClients, max(limit/clientsPart, clientsMemoryMin))
	}
	n.limits.replay = cmp.Or(found.Bytes/replayPart, replayBytesDefault)
	n.limits.clients = admission.NewBudget(forClients)
	n.log.Info("memory", "limit", humanize.IBytes(uint64(limit)), "from", found.From, "for_connections", humanize.IBytes(uint64(forClients)))
	n.shareFiles(machineFiles())
	return nil
}

// The node reserves filesOwnEighths of its file limit, up to filesOwnMax. The store keeps
// 1,024 segments open, the spool as many files, and links and the raft log need some more.
const (
	filesOwnEighths = 3
	filesOwnMax     = 4096
	// HTTP connections get at most 1/httpPart of the remaining files.
	httpPart = 5
)

// shareFiles bounds connections so that they never take the files that logs need.
func (n *Node) shareFiles(all int64) {
	operators := n.config.HTTPConnections
	defer func() { n.limits.http = admission.NewHTTPGuard(operators, n.limits.clients) }()
	n.limits.spool = &socket.Spool{Dir: n.config.DataDir, FilesMax: filesOwnMax / 4, Spare: n.spareSpace}
	if all == 0 {
		return
	}
	own := min(all*filesOwnEighths/8, filesOwnMax)
	n.limits.segments = int(own / 4)
	n.limits.deleted = int(own / 8)
	n.limits.spool.FilesMax = int(own / 4)
	clients := int(all - own)
	operators = min(operators, clients/httpPart)
	clients -= operators
	if asked := n.config.Broker.Connections; asked > clients {
		n.log.Warn("the limit of open files allows fewer connections than stream.connections: raise it (LimitNOFILE of the service, ulimit -n)",
			"files", all, "connections", clients, "stream.connections", asked)
		n.config.Broker.Connections = clients
	}
}

// spareSpace returns the free bytes of the data directory's disk above its low watermark.
func (n *Node) spareSpace() int64 {
	free, errFree := vfs.OS{}.FreeSpace(n.config.DataDir)
	total, errTotal := vfs.OS{}.Capacity(n.config.DataDir)
	if errFree != nil || errTotal != nil {
		return 0
	}
	return int64(free) - int64(n.config.Disk.Limits(total).Low)
}
