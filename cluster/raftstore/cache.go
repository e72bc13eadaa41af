package raftstore

import (
	"slices"

	"github.com/hashicorp/raft"
)

const (
	// logCacheEntries spare reading back what was just written.
	logCacheEntries = 512
	// cachedBytesMax is the largest entry that is cached. One with a Kafka group's assignment may have megabytes.
	cachedBytesMax = 32 << 10
)

// logCache is raft's cache, which counts only entries, with a bound on their size.
type logCache struct {
	*raft.LogCache
	store raft.LogStore
}

func newLogCache(store raft.LogStore) (raft.LogStore, error) {
	cache, err := raft.NewLogCache(logCacheEntries, store)
	return logCache{LogCache: cache, store: store}, err
}

func (c logCache) StoreLog(entry *raft.Log) error { return c.StoreLogs([]*raft.Log{entry}) }

// StoreLogs leaves no outdated entry in the cache, because raft deletes entries before it replaces them, which empties it.
func (c logCache) StoreLogs(entries []*raft.Log) error {
	if slices.ContainsFunc(entries, func(e *raft.Log) bool { return len(e.Data) > cachedBytesMax }) {
		return c.store.StoreLogs(entries)
	}
	return c.LogCache.StoreLogs(entries)
}
