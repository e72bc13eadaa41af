// Package objectstest has stores for tests: one in memory, which works in virtual time, and an S3 server on loopback.
package objectstest

import (
	"bytes"
	"context"
	"io"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/bucket/objects"
)

// Memory is a store in memory. Its zero value is empty.
type Memory struct {
	mu   sync.Mutex
	keys []string // sorted
	data map[string][]byte
}

// Put implements objects.Store.
func (m *Memory) Put(_ context.Context, key string, data []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.data == nil {
		m.data = map[string][]byte{}
	}
	if at, found := slices.BinarySearch(m.keys, key); !found {
		m.keys = slices.Insert(m.keys, at, key)
	}
	m.data[key] = bytes.Clone(data)
	return nil
}

// Bytes returns an object's content, which the caller must not change.
func (m *Memory) Bytes(key string) (data []byte, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, found = m.data[key]
	return data, found
}

// Keys returns the keys that contain a text.
func (m *Memory) Keys(containing string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(m.keys), func(key string) bool { return !strings.Contains(key, containing) })
}

// Get implements objects.Store.
func (m *Memory) Get(_ context.Context, key string, from, length int64) (io.ReadCloser, error) {
	data, found := m.Bytes(key)
	if !found {
		return nil, objects.ErrNotFound
	}
	data = data[min(from, int64(len(data))):]
	if length != objects.ToEnd {
		data = data[:min(length, int64(len(data)))]
	}
	return io.NopCloser(bytes.NewReader(data)), nil
}

// List implements objects.Store. Like a real list, it sees the changes that happen while it runs.
func (m *Memory) List(_ context.Context, prefix, after string, limit int) iter.Seq2[objects.Object, error] {
	return func(yield func(objects.Object, error) bool) {
		for n, from := 1, max(prefix, after+"\x00"); ; n++ {
			o, found := m.first(from)
			if !found || !strings.HasPrefix(o.Key, prefix) || !yield(o, nil) || n == limit {
				return
			}
			from = o.Key + "\x00"
		}
	}
}

func (m *Memory) first(from string) (_ objects.Object, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, _ := slices.BinarySearch(m.keys, from)
	if at == len(m.keys) {
		return objects.Object{}, false
	}
	return objects.Object{Key: m.keys[at], Size: int64(len(m.data[m.keys[at]]))}, true
}

// Delete implements objects.Store.
func (m *Memory) Delete(_ context.Context, key string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if at, found := slices.BinarySearch(m.keys, key); found {
		m.keys = slices.Delete(m.keys, at, at+1)
	}
	delete(m.data, key)
	return nil
}

// Copy implements objects.Store.
func (m *Memory) Copy(ctx context.Context, from, to string) error {
	data, found := m.Bytes(from)
	if !found {
		return objects.ErrNotFound
	}
	return m.Put(ctx, to, data)
}
