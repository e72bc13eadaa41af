package identity

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/vfs"
)

// generationFile lies beside the raft store, so that an old copy of that folder alone is noticed
// too. It has one line of JSON, and then a line with the CRC-32C of that JSON in hex.
const generationFile = "generations"

// Generation tells the states of one data directory apart. Its Number only rises. The other
// nodes remember it, so they notice a node that starts from an old copy of its directory.
type Generation struct {
	Disk   string `json:"disk"`
	Number uint64 `json:"number"`
}

// generations is the content of the file.
type generations struct {
	Own Generation `json:"own"`
	// Missed is a Number above Own's that another node has seen, or 0.
	Missed uint64                         `json:"missed,omitempty"`
	Others map[protocol.NodeID]Generation `json:"others,omitempty"`
}

// Generations holds this data directory's generation, and the newest that each other node has
// announced. It is safe for concurrent use. Only Advance and Save wait for the disk.
type Generations struct {
	path    string
	writing sync.Mutex // orders the writes; it is taken before mu

	mu    sync.Mutex // guards all below
	known generations
	dirty bool // the file is older than known
}

// OpenGenerations reads the generations in a data directory. A missing or damaged file gives
// Number 0, which is safe: the directory then counts as an old copy.
func OpenGenerations(dir string) *Generations {
	path := filepath.Join(dir, raftstore.Folder, generationFile)
	text, _ := os.ReadFile(path)
	return &Generations{path: path, known: decodeGenerations(text)}
}

func (g generations) encode() []byte {
	text, _ := json.Marshal(g) // strings and numbers can't fail
	return append(text, sumOf(text)...)
}

func sumOf(text []byte) []byte { return fmt.Appendf(nil, "\n%08x\n", crc32.Checksum(text, castagnoli)) }

func decodeGenerations(file []byte) generations {
	var g generations
	text, _, _ := bytes.Cut(file, []byte("\n"))
	if !bytes.Equal(file[len(text):], sumOf(text)) || json.Unmarshal(text, &g) != nil {
		return generations{}
	}
	return g
}

// Own returns the durable generation of the directory that has this disk id.
func (g *Generations) Own(disk string) Generation {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.known.Own.Disk != disk {
		return Generation{Disk: disk}
	}
	return g.known.Own
}

// Of returns the newest generation that another node has announced.
func (g *Generations) Of(node protocol.NodeID) Generation {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.known.Others[node]
}

// Note records another node's generation, unless a newer one of that disk is known.
func (g *Generations) Note(node protocol.NodeID, announced Generation) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if old := g.known.Others[node]; old.Disk == announced.Disk && old.Number >= announced.Number {
		return
	}
	if g.known.Others == nil {
		g.known.Others = map[protocol.NodeID]Generation{}
	}
	g.known.Others[node] = announced
	g.dirty = true
}

// Miss records that this directory lacks a generation that another node has seen.
func (g *Generations) Miss(number uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if number > g.known.Missed {
		g.known.Missed = number
		g.dirty = true
	}
}

// Missed returns the highest number given to Miss that no Advance has cleared, or 0.
func (g *Generations) Missed() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.known.Missed
}

// Advance begins a generation whose Number is above the last one, above settled, and at least floor.
// It clears a Missed of up to settled. Own shows the generation only once it is durable, so that no
// other node can know one that a power loss takes back.
func (g *Generations) Advance(disk string, floor, settled uint64, checkDir func() error) error {
	g.writing.Lock()
	defer g.writing.Unlock()
	own := Generation{disk, max(g.Own(disk).Number+1, settled+1, floor)}
	return g.write(checkDir, func(next *generations) {
		next.Own = own
		if next.Missed <= settled {
			next.Missed = 0
		}
	})
}

// Save writes the file if it is out of date. An error from checkDir prevents the write.
func (g *Generations) Save(checkDir func() error) error {
	g.writing.Lock()
	defer g.writing.Unlock()
	g.mu.Lock()
	dirty := g.dirty
	g.mu.Unlock()
	if !dirty {
		return nil
	}
	return g.write(checkDir, func(*generations) {})
}

// write applies a change to the file first, and then to the memory.
func (g *Generations) write(checkDir func() error, change func(*generations)) error {
	if err := checkDir(); err != nil {
		return err
	}
	g.mu.Lock()
	next := g.known
	next.Others = maps.Clone(next.Others)
	g.dirty = false
	g.mu.Unlock()
	change(&next)
	err := vfs.WriteFileSynced(vfs.OS{}, g.path, next.encode(), 0o600)
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		g.dirty = true
		return fmt.Errorf("write the nodes' generations: %w", err)
	}
	change(&g.known)
	return nil
}
