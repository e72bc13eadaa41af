package stream

import (
	"strings"
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// Messages that a filter has skipped are no lag. A stream's leader learns of them by polling the subscriptions, and
// misses one that ends between two polls. Such a consumer stores no offset before its first match, so the whole stream
// would count as its lag. This file keeps its last scan for the next poll.

// endedScansMax bounds the scans that wait. Beyond it, a lag is too high until its consumer runs again.
const endedScansMax = 1000

// EndedScan is the last tracking.Scan of a named subscription that has ended.
type EndedScan struct {
	Stream       chunk.Incarnation
	ConsumerName string
	Scan         tracking.Scan
}

type endedScans struct {
	mu    sync.Mutex
	scans map[accessedName]tracking.Scan
}

// note replaces the scan of an earlier subscription with that name, whose filter may have differed.
func (e *endedScans) note(sub *subscription) {
	name := sub.properties[propertyName]
	at := sub.progress.position(false)
	if name == "" || at == nil || sub.activity() == "waiting" {
		return
	}
	key := accessedName{sub.use.stream.Incarnation, strings.Clone(name)}
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.scans, key)
	if at.Scan.To > 0 && len(e.scans) < endedScansMax {
		if e.scans == nil {
			e.scans = map[accessedName]tracking.Scan{}
		}
		e.scans[key] = at.Scan
	}
}

// TakeEndedScans returns and forgets the scans of the streams that a node leads.
func (p *Port) TakeEndedScans(leader string) (list []EndedScan) {
	e := &p.endedScans
	e.mu.Lock()
	defer e.mu.Unlock()
	for key, scan := range e.scans {
		stream, exists := p.broker.Directory().View().Incarnation(key.stream)
		if exists && string(stream.Leader.Node) != leader {
			continue
		}
		delete(e.scans, key)
		if exists {
			list = append(list, EndedScan{Stream: key.stream, ConsumerName: key.name, Scan: scan})
		}
	}
	return list
}
