package plan

import (
	"cmp"
	"math"
	"regexp"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// chunkOverheadBytes are a stored chunk's two headers and its entry in the index.
	chunkOverheadBytes = chunk.StorageHeaderLength + chunk.ClientHeaderLength + 32
	// streamOverheadBytes are the blocks that the files of an empty replica take.
	streamOverheadBytes = 16 << 10
)

// Needs is what one stream asks of the cluster.
type Needs struct {
	Bytes  uint64   // on each replica's disk
	copies int      // the replication factor
	Nodes  []string // of the replicas; nil until the stream exists

	offsets, sequences int
	RequestBytes       int // of its largest chunk, which can't be split

	// These tell what stays on disk if the cluster moves old messages to its bucket.
	steps        Steps
	segmentBytes uint64
	Compact      bool // bucket.local_max_age does not apply
	staysOnDisk  bool // it is cleaned or thinned, and so never tiered
}

// Add counts a chunk that the stream will get.
func (n *Needs) Add(c *archive.Chunk) {
	n.Bytes += uint64(chunkOverheadBytes + len(c.Filter) + len(c.Data))
	n.RequestBytes = max(n.RequestBytes, c.Size())
	n.steps.Add(c)
}

// Complete counts all but the chunks.
func (n *Needs) Complete(c *archive.Contents) {
	inForce, _ := catalog.ParseArguments(c.Arguments) // the node refuses bad ones
	kafka, _ := catalog.NewKafkaConfigs(c.KafkaConfigs)
	n.Compact = kafka.Cleanup != ""
	n.staysOnDisk = c.Cleaned || c.Horizon > 0
	n.Bytes += streamOverheadBytes
	n.segmentBytes = uint64(inForce.SegmentSize())
	n.copies = cmp.Or(c.Replicas, inForce.Copies())
	n.offsets = len(liveOffsets(c))
	n.sequences = streamPublishers(c.Sequences)
}

// Excess returns how many of the stream's stored offsets and sequences no node could hold. Neither is positive if they
// fit, or if a node's limits are unknown.
func (n *Needs) Excess(spaces []backup.FreeSpace) (offsets, sequences int) {
	var most backup.FreeSpace
	for _, r := range spaces {
		if !r.Known {
			return 0, 0
		}
		most.StoredOffsets = max(most.StoredOffsets, r.StoredOffsets)
		most.Sequences = max(most.Sequences, r.Sequences)
	}
	return n.offsets - most.StoredOffsets, n.sequences - most.Sequences
}

// BytesPerNode returns the bytes that each node would get. It gives a stream that has no replicas yet
// to the nodes with the most free space, so the cluster's own choice may fit less well.
func BytesPerNode(needs []Needs, spaces []backup.FreeSpace) map[string]uint64 {
	load := map[string]uint64{}
	left := func(r backup.FreeSpace) int64 {
		if !r.Known {
			return math.MaxInt64
		}
		return int64(r.Bytes) - int64(load[r.Node])
	}
	needs = slices.Clone(needs)
	spaces = slices.Clone(spaces)
	slices.SortFunc(needs, func(a, b Needs) int { // placed streams first, then the largest
		return cmp.Or(cmp.Compare(len(b.Nodes), len(a.Nodes)), cmp.Compare(b.Bytes, a.Bytes))
	})
	for _, n := range needs {
		if n.Nodes == nil {
			slices.SortStableFunc(spaces, func(a, b backup.FreeSpace) int { return cmp.Compare(left(b), left(a)) })
			for _, r := range spaces[:min(n.copies, len(spaces))] {
				n.Nodes = append(n.Nodes, r.Node)
			}
		}
		for _, node := range n.Nodes {
			load[node] += n.Bytes
		}
	}
	return load
}

// A cluster with local retention limits (tiered storage) drops a restored message from its disks once its
// own bucket has it. So a stream may be larger than the disks, if the restore does not outrun the uploads.

const (
	// unsavedBytesMin exceeds the largest chunk plus the data that is still too little to be uploaded
	// as a file. With less, a restore would wait for an upload that never starts.
	unsavedBytesMin = 32 << 20
	// unsavedBytesMax keeps the uploads busy between two scans of the upload queue.
	unsavedBytesMax = 256 << 20
	// stepBytes is the precision with which sizes are remembered.
	stepBytes = 1 << 20
)

// step is a run of chunks.
type step struct {
	next   chunk.Offset
	newest chunk.Timestamp
	bytes  uint64 // of their data
}

// Steps remembers the sizes and ages of consecutive chunks.
type Steps []step

// Add counts the next chunk.
func (list *Steps) Add(c *archive.Chunk) {
	if len(*list) == 0 || (*list)[len(*list)-1].bytes >= stepBytes {
		*list = append(*list, step{})
	}
	last := &(*list)[len(*list)-1]
	*last = step{c.Next(), c.Timestamp, last.bytes + uint64(len(c.Data))}
}

// Bytes returns the size of the data.
func (list Steps) Bytes() (sum uint64) {
	for _, s := range list {
		sum += s.bytes
	}
	return sum
}

// From leaves out the runs that end up to an offset. It changes list's memory.
func (list Steps) From(o chunk.Offset) Steps {
	return slices.DeleteFunc(list, func(s step) bool { return s.next <= o })
}

// OnDisk returns the most bytes that a replica needs, and how many of them may be unsaved. The
// latter is 0 unless every node has a local limit for the stream, since any of them may lead it.
func (n *Needs) OnDisk(name string, spaces []backup.FreeSpace, now chunk.Timestamp) (bytes, unsavedMax uint64) {
	var kept uint64
	for _, r := range spaces {
		if !r.Known {
			continue
		}
		if r.Local == nil || n.staysOnDisk {
			return n.Bytes, 0
		}
		if saved, _ := regexp.MatchString(r.Local.Streams, name); !saved {
			return n.Bytes, 0
		}
		own := n.Bytes
		if r.Local.MaxBytes > 0 {
			own = min(own, uint64(r.Local.MaxBytes))
		}
		if r.Local.MaxAgeMillis > 0 && !n.Compact {
			oldest := now - chunk.Timestamp(r.Local.MaxAgeMillis)
			own = min(own, slices.DeleteFunc(slices.Clone(n.steps), func(s step) bool { return s.newest < oldest }).Bytes())
		}
		kept = max(kept, own)
		unsavedMax = min(max(kept, unsavedBytesMin), unsavedBytesMax)
	}
	if unsavedMax == 0 {
		return n.Bytes, 0
	}
	// Retention deletes whole segments, and keeps the newest.
	return min(n.Bytes, max(kept, unsavedMax)+2*n.segmentBytes+streamOverheadBytes), unsavedMax
}

// Surplus returns as many of the saved streams as the take-over adds to each virtual host, and at most as many as it adds
// to the cluster. Their names are free. The empty streams stand in for the rest, so a quota that refuses one of these
// now would also refuse the take-over later. For example, with five saved streams and two empty ones, it returns three.
func Surplus(saved []definitions.Queue, empties []admin.Stream) (list []definitions.Queue) {
	added := map[string]int{} // by virtual host
	taken := map[Key]bool{}
	for _, q := range saved {
		added[q.VHost]++
	}
	for _, s := range empties {
		added[s.VHost]--
		taken[Key{s.VHost, s.Name}] = true
	}
	for _, q := range saved {
		if !taken[Key{q.VHost, q.Name}] && added[q.VHost] > 0 && len(list) < len(saved)-len(empties) {
			added[q.VHost]--
			list = append(list, q)
		}
	}
	return list
}
