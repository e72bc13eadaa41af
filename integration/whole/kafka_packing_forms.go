package whole

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file looks into the logs of all running replicas, because no client can tell how a record is stored. A copy that
// converts a packed entry loses no message, but it is larger, and so a size limit would later delete what its source keeps.

var codecNames = []string{"none", "gzip", "snappy", "lz4", "zstd"}

// storedForms knows whether each record of the application's topics is in a packed entry.
type storedForms struct {
	scanned map[replicaCounter]chunk.Offset // only for the operator's goroutine

	mu    sync.Mutex // guards forms
	forms map[partitionOffset]storedForm
}

type storedForm struct {
	packed bool
	stored chunk.Timestamp // it tells two records apart that have had the same offset, before and after a disaster
}

func (s *storedForms) isPacked(at partitionOffset) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.forms[at].packed
}

// note returns the form that the record had in another log, or else the same one.
func (s *storedForms) note(at partitionOffset, now storedForm) (earlier storedForm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known, found := s.forms[at]; found && known.stored == now.stored {
		return known
	}
	s.forms[at] = now
	return now
}

// scanForms reads what a replica has committed since the last call.
func (w *world) scanForms(m *machine, stream *catalog.Stream, replica *replication.Replica) {
	k := w.kafka
	if k == nil || stream.VHost != k.vhost || !slices.Contains(k.topicNames(), partitionIn(stream.Name).topic) {
		return
	}
	key := replicaCounter{process: m.process, stream: stream.Incarnation}
	reader, err := replica.Attach(segstore.Spec{Kind: segstore.AtOffset, Offset: max(k.forms.scanned[key], replica.LogFirst())})
	if err != nil {
		return // it is opening or closing
	}
	defer reader.Close()
	reader.KeepPacked()
	for commit, _ := replica.Committed(); ; {
		v, ok, _ := reader.Next(commit) // other rules judge a log that can't be read
		if !ok {
			return
		}
		k.noteChunk(m, stream, &v)
		k.forms.scanned[key] = v.Header.Next()
		v.Release()
	}
}

func (k *kafkaApp) noteChunk(m *machine, stream *catalog.Stream, v *segstore.View) {
	h := &v.Header
	partition := partitionIn(stream.Name)
	note := func(first chunk.Offset, records uint32, packed bool) {
		for i := range int64(records) {
			at := partition.at(int64(first) + i)
			if now := (storedForm{packed: packed, stored: h.Timestamp}); k.forms.note(at, now) != now {
				k.fail("K17: only some copies have %v in a packed entry; on %s that is %v", at, m.name(), packed)
			}
		}
	}
	if !h.Has(chunk.FlagPacked) {
		note(h.BaseOffset, h.Records, false)
		if k.forms.isPacked(partition.at(int64(h.BaseOffset) - 1)) {
			k.events.add("plain chunks after packed ones", 1)
		}
		return
	}
	if !k.packs {
		k.fail("K17: %s has a packed chunk without the setting", stream.Name)
	}
	k.events.add("packed chunks", 1)
	if stream.Mirrored() {
		k.events.add("packed chunks in mirrors", 1)
	}
	content := chunk.ContentOf(h, v.Head, v.Data)
	for entries := content.Walk(); entries.Next(); {
		e := entries.Entry()
		note(e.Offset, e.Records, e.Packed)
		if e.Packed {
			k.events.add("packed "+codecNames[e.Compression], 1)
		} else {
			k.events.add("plain entries in packed chunks", 1)
		}
	}
}
