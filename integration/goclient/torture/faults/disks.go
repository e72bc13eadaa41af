//go:build linux

package faults

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/segstore/segfile"
)

// losePower kills nodes and drops what they have not synced. An unsynced canary file must be lost.
func losePower(whom target) cause {
	return func(f *fault) repair {
		nodes := f.hit(history.Down, whom(f))
		lost := true
		f.kill(f.damage(nodes...)...)
		const canary, text = "canary", "never synced"
		for _, n := range nodes {
			f.must(os.WriteFile(filepath.Join(n.DataDir, canary), []byte(text), 0o600))
			f.must(f.disks[n].control(shutdown))
		}
		for _, n := range nodes {
			f.must(f.disks[n].remount())
			left, _ := os.ReadFile(filepath.Join(n.DataDir, canary))
			lost = lost && string(left) != text
			f.must(os.RemoveAll(filepath.Join(n.DataDir, canary)))
		}
		return f.relaunch(lost, nodes...)
	}
}

// fillDisk takes all free space at once. The node must recover by itself, unless it could not write
// its metadata and asks for a restart.
func fillDisk(whom target) cause {
	return func(f *fault) repair {
		n := f.hit(history.Impaired, whom(f))[0]
		noticed := watchLog(n, "no space left|disk alarm")
		wantsRestart := watchLog(n, "metadata failed.*then restart the node")
		f.must(f.disks[n].fill())
		return func() bool {
			f.must(os.Remove(f.disks[n].ballast()))
			f.sleep(calm / 2) // a write may be failing right now
			f.await("the disk of "+n.Name, func() error {
				if n == f.leaving {
					return nil
				}
				if !wantsRestart() {
					return n.Call(http.MethodGet, "/readyz", nil, nil)
				}
				f.event.Detail = "asked for a restart"
				f.exited(n, n.Stop() == 0)
				f.launch(n)
				return nil
			})
			return noticed()
		}
	}
}

// hangDisk blocks all writes. The node must take part again by itself after the thaw.
func hangDisk(whom target) cause {
	return func(f *fault) repair {
		d := f.disks[f.hit(history.Impaired, whom(f))[0]]
		f.must(d.control(freeze))
		return func() bool {
			f.must(d.control(thaw))
			return true
		}
	}
}

// hangAllDisks blocks all writes on all nodes for 30 seconds. No node could serve better than
// another, so each must stay ready.
func hangAllDisks(f *fault) repair {
	nodes := f.hit(history.Impaired, everyone(f))
	for _, n := range nodes {
		f.must(f.disks[n].control(freeze))
	}
	var unready error
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); f.sleep(time.Second) {
		for _, n := range nodes {
			unready = cmp.Or(unready, n.Call(http.MethodGet, "/readyz", nil, nil))
		}
	}
	for _, n := range nodes {
		f.must(f.disks[n].control(thaw))
	}
	f.must(unready)
	return done(true)
}

// A lasting fault stays for longer than publishers may wait. While its node still leads, it stays
// until V27 could judge it.
const lastingMin, lastingMax = 11 * time.Second, 20 * time.Second

// lasting keeps a fault in place, so that only the cluster itself can end the publishers' wait.
func lasting(c cause) cause {
	return func(f *fault) repair {
		repair := c(f)
		f.event.Lasting = true
		start := time.Now()
		sick := f.victims[0]
		f.sleep(lastingMin)
		for time.Since(start) < lastingMax && f.leads(sick) {
			f.sleep(poll)
		}
		return repair
	}
}

// leads reports whether a node leads a stream or the metadata, as far as another node knows.
func (f *fault) leads(n *harness.Node) bool {
	var cluster admin.Cluster
	err := f.Cluster.Others(n)[0].Call(http.MethodGet, "/api/v1/cluster", nil, &cluster)
	return err != nil || slices.ContainsFunc(cluster.Members, func(m admin.Member) bool { return m.Node == n.Name && (m.Leader || m.Leaders > 0) })
}

// slowDisk stalls a leader's writes for up to three seconds at a time.
func slowDisk(f *fault) repair {
	d := f.disks[f.hit(history.Impaired, leader(f))[0]]
	for time.Now().Before(f.until) {
		f.must(d.control(freeze))
		time.Sleep(f.between(poll, 3*time.Second)) // f.sleep could end the run before the thaw
		f.must(d.control(thaw))
		f.sleep(poll / 4)
	}
	return done(true)
}

// slowSyncs makes each sync of a node take almost as long as a stall, for long enough that the node can turn stale.
func slowSyncs(f *fault) repair {
	heal, err := f.hit(history.Impaired, anyone(f))[0].SlowSyncs(2700 * time.Millisecond)
	f.must(err)
	defer heal()
	f.sleep(lastingMin)
	return done(true)
}

// failDisk makes all I/O of a running leader fail. The repair is a reboot.
func failDisk(f *fault) repair {
	n := f.hit(history.Impaired, leader(f))[0]
	noticed := watchLog(n, "input/output error")
	f.damage(n)
	f.must(f.disks[n].control(shutdown))
	return func() bool {
		f.kill(n)
		f.settle()
		f.must(f.disks[n].remount())
		f.launch(n)
		return noticed()
	}
}

// lyingDisk makes a node lose seconds of writes that its disk reported as synced. It copies the
// data directory, lets the node work on, kills it, and puts the copy back.
func lyingDisk(f *fault) repair {
	n := f.hit(history.Impaired, anyone(f))[0]
	kept := n.DataDir + ".kept"
	f.damage(n)
	n.Pause()
	f.await("a copy of the disk", func() error { // a system call may still be removing a file
		f.must(os.RemoveAll(kept))
		return run("cp", "-a", n.DataDir, kept)
	})
	n.Continue()
	f.sleep(calm)
	f.settle()
	f.kill(n)
	differs := run("diff", "-rq", filepath.Join(kept, "streams"), filepath.Join(n.DataDir, "streams")) != nil
	f.wipe(n)
	f.must(run("cp", "-aT", kept, n.DataDir))
	f.must(run("sync", "-f", n.DataDir))
	// The node can't know what it has lost, so it would vote for a replica that lacks the same
	// chunks. It stays down until all others have them.
	f.settle()
	return f.relaunch(differs, n)
}

func emptyDisk(f *fault) repair {
	n := f.hit(history.Down, f.choose(1, f.leader, f.metaLeader))[0]
	f.kill(f.damage(n)...)
	f.wipe(n)
	return f.relaunch(true, n)
}

func (f *fault) wipe(n *harness.Node) {
	entries, err := os.ReadDir(n.DataDir)
	f.must(err)
	for _, e := range entries {
		f.must(os.RemoveAll(filepath.Join(n.DataDir, e.Name())))
	}
}

// damageEnd kills a leader, and truncates, zeroes or extends its newest segment.
func damageEnd(f *fault) repair {
	n := f.hit(history.Down, leader(f))[0]
	f.kill(n)
	files := segments(n, f.stream)
	if len(files) == 0 {
		return f.relaunch(false, n)
	}
	last := files[len(files)-1]
	bytes := 1 + f.random.Int64N(min(last.size, 16<<10))
	how := pick(f.random, []string{"cut off", "zeroed", "appended"})
	switch how {
	case "cut off":
		f.must(harness.Truncate(last.path, bytes))
	case "zeroed":
		f.must(harness.Zero(last.path, bytes))
	default:
		f.must(harness.Extend(last.path, slices.Repeat([]byte{0x5a}, int(bytes))))
	}
	f.event.Detail = fmt.Sprintf("%s: %d bytes %s", f.stream, bytes, how)
	f.settle() // the damage may look like a torn write; see lyingDisk
	return f.relaunch(true, n)
}

// flipBits flips one bit in a sealed segment on each node of a minority, while the nodes run.
func flipBits(f *fault) repair {
	stream := f.streams[0] // it has no retention, which could delete the segment
	var fetched []func() bool
	for _, n := range f.hit(history.Impaired, minority(f)) {
		if files := segments(n, stream); len(files) > 1 {
			file := pick(f.random, files[:len(files)-1])
			noticed := watchLog(n, "a damaged segment was fetched")
			if harness.Flip(file.path, f.random.Int64N(8*file.size)) == nil { // compaction may have replaced it
				fetched = append(fetched, noticed)
			}
		}
	}
	return func() bool {
		f.insist(http.MethodPost, streamPath(stream)+"/verify")
		f.insist(http.MethodPost, streamPath(stream)+"/repair")
		f.settle()
		return slices.ContainsFunc(fetched, func(noticed func() bool) bool { return noticed() })
	}
}

type segment struct {
	path string
	size int64
}

// segments lists a replica's segment files that are not empty, oldest first.
func segments(n *harness.Node, stream string) (files []segment) {
	paths, _ := harness.Folders(n.DataDir, segfile.Hash(stream)+"-*/*.seg")
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.Size() > 0 {
			files = append(files, segment{path, info.Size()})
		}
	}
	return files
}
