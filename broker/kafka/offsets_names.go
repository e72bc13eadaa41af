package kafka

import (
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// offsetNamesMax bounds the names of one connection. It is above the partitions that one request can commit.
	offsetNamesMax = 20_000
	// offsetNameBytes is the memory of a name, beside the group's id.
	offsetNameBytes = 64
)

// offsetName is a group's stored offset in one stream. A recovery may lose it, and begins a new timeline.
type offsetName struct {
	stream   chunk.Incarnation
	timeline int64
	group    string
}

// offsetNames are the offsets that a connection has committed. They count as in use (rule F10 in
// replication/PROTOCOL.md). With paced commits, forgetting one costs its next commit a sync.
// It is safe for concurrent use.
type offsetNames struct {
	memory *charge

	mu    sync.Mutex // guards the fields below
	names map[offsetName]bool
	bytes int
}

func (o *offsetNames) has(name offsetName) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.names[name]
}

func (o *offsetNames) add(name offsetName) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.names == nil || len(o.names) == offsetNamesMax {
		o.memory.add(-o.bytes)
		o.names = map[offsetName]bool{}
		o.bytes = 0
	}
	size := offsetNameBytes + len(name.group)
	o.names[name] = true
	o.bytes += size
	o.memory.add(size)
}

func (o *offsetNames) each(visit func(stream chunk.Incarnation, name string)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name := range o.names {
		visit(name.stream, name.group)
	}
}
