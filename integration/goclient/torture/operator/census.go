package operator

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// census records which messages are on which disks. It reads the nodes' files, because a node that
// is down or cut off can't be asked, and because the nodes' own stats are under test.
type census struct {
	recorder *history.Recorder
	nodes    *roster
	bucket   string // its folder, or ""

	mu     sync.Mutex // is held while files are open, which would keep a disk from being unmounted
	hidden map[string]bool
	// incarnations are by a stream's name.
	incarnations map[string]chunk.Incarnation
}

func (c *census) hide(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hidden[node] = true
}

func (c *census) reveal() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.hidden)
}

func (c *census) watch(ctx context.Context, stream string) {
	for sleep(ctx, time.Second) {
		// Copies come and go meanwhile, so it reads the files before and after it counts the voters.
		taken := history.Census{Stream: stream, Start: c.recorder.Now(), Copies: c.read(stream)}
		taken.Voters = c.fewestVoters(stream)
		taken.Copies = append(taken.Copies, c.read(stream)...)
		taken.Parts = c.parts(stream)
		taken.End = c.recorder.Now()
		if taken.Voters > 0 {
			c.recorder.Record(history.Event{Census: &taken})
		}
	}
}

// fewestVoters asks all nodes, because some may not know of a removal. It returns 0 if none answers.
func (c *census) fewestVoters(stream string) int {
	nodes := *c.nodes.Load()
	counts := make([]int, len(nodes))
	var asking sync.WaitGroup
	for i, n := range nodes {
		asking.Go(func() { counts[i], _ = n.voters(stream) })
	}
	asking.Wait()
	counts = slices.DeleteFunc(counts, func(count int) bool { return count == 0 })
	if len(counts) == 0 {
		return 0
	}
	return slices.Min(counts)
}

// voters counts a stream's replicas that count towards its majority.
func (n node) voters(stream string) (int, error) {
	var replicas []admin.Replica
	err := n.get(streamPath(stream)+"/replicas", &replicas)
	return len(slices.DeleteFunc(replicas, func(r admin.Replica) bool { return !r.Voter })), err
}

func (c *census) read(stream string) (copies []history.Copy) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range *c.nodes.Load() {
		if c.hidden[n.name] {
			copies = append(copies, history.Copy{Node: n.name, Unknown: true})
		} else {
			copies = append(copies, c.copiesOn(n, stream)...)
		}
	}
	return copies
}

func (c *census) copiesOn(n node, stream string) (copies []history.Copy) {
	folders, err := offline.StreamDirs(vfs.OS{}, n.dataDir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return []history.Copy{{Node: n.name, Unknown: true}}
	}
	for _, folder := range folders {
		if folder.Hash == segfile.Hash(stream) {
			c.incarnations[stream] = folder.Incarnation
			copies = append(copies, n.copyIn(folder))
		}
	}
	return copies
}

// parts returns the ranges of offsets that the bucket has.
func (c *census) parts(stream string) (ranges []history.Copy) {
	if c.bucket == "" {
		return nil
	}
	c.mu.Lock()
	prefix := layout.PartsOf(c.incarnations[stream])
	c.mu.Unlock()
	files, _ := filepath.Glob(filepath.Join(c.bucket, "*", prefix, "*")) // the pattern is valid
	for _, file := range files {
		p, _ := layout.ParsePart(prefix + filepath.Base(file))
		if n := len(ranges); n > 0 && ranges[n-1].First <= uint64(p.First) && uint64(p.First) <= ranges[n-1].Next {
			ranges[n-1].Next = uint64(p.Next)
		} else {
			ranges = append(ranges, history.Copy{First: uint64(p.First), Next: uint64(p.Next)})
		}
	}
	return ranges
}

// copyIn ignores a torn end of the newest segment, which a write in progress or a full disk leaves.
func (n node) copyIn(folder offline.StreamDir) history.Copy {
	files, err := offline.Inspect(vfs.OS{}, folder.Dir, folder.Incarnation)
	if err != nil || len(files.Problems) > 0 {
		return history.Copy{Node: n.name, Unknown: true}
	}
	held := history.Copy{Node: n.name, First: uint64(files.Start.Offset), Next: uint64(files.Start.Offset)}
	for _, segment := range files.Segments {
		held.Next = max(held.Next, uint64(segment.NextOffset))
	}
	return held
}
