// Package objects reads and writes the objects of an S3 bucket or a folder.
//
// It knows nothing about their keys or content. A failed request is repeated a few times (retry.go), and
// every request ends when the store stays silent for too long. An answer that is not S3's is a failure
// (answers.go), and an upload to S3 counts only once it has been read back (proof.go). Read Store and Open first.
package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync/atomic"
	"time"
)

// A Store holds objects by key. It is safe for concurrent use. After an error, a Put, Delete or
// Copy may still take effect.
type Store interface {
	// Put returns when the whole object is durable. No reader sees a part of it. The caller must
	// not change data afterwards.
	Put(ctx context.Context, key string, data []byte) error
	// Get reads length bytes from a position, or fewer at the object's end. Length ToEnd reads the rest.
	// Only the true end gives io.EOF. Errors: ErrNotFound, ErrArchived.
	Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error)
	// List yields the objects with a prefix whose keys are above after, in the order of their bytes. It stops
	// after limit objects, unless that is 0. A list without an error is complete.
	List(ctx context.Context, prefix, after string, limit int) iter.Seq2[Object, error]
	// Delete succeeds for a missing object too.
	Delete(ctx context.Context, key string) error
	// Copy gives an object a second key. Errors: ErrNotFound, ErrArchived.
	Copy(ctx context.Context, from, to string) error
}

// Object is an entry of a list.
type Object struct {
	Key  string
	Size int64
}

// ToEnd is the length that makes Get read the rest of an object.
const ToEnd = -1

// ErrNotFound means that the store has answered, and has no such object. A missing bucket or folder is another error.
var ErrNotFound = errors.New("no such object")

// ErrArchived means that the object exists, but is in a storage class that can't be read at once.
var ErrArchived = errors.New("the object is archived; restore it in the store, or move it to a storage class that can be read")

const (
	// silenceMax is how long a store may take to answer, or to send more bytes.
	silenceMax = 30 * time.Second
	// putBytesPerSecondMin extends that time for an upload.
	putBytesPerSecondMin = 100 << 10
	// pageKeys is the most that S3 lists in one request.
	pageKeys = 1000
)

var errSilent = errors.New("the store does not answer in time")

// withRequestTimeout returns a context for a request that sends so many bytes.
func withRequestTimeout(ctx context.Context, bytes int) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, timeoutFor(bytes), errSilent)
}

func timeoutFor(bytes int) time.Duration {
	return silenceMax + time.Duration(bytes/putBytesPerSecondMin)*time.Second
}

// Within returns the part of a store whose keys begin with a folder's name and a slash.
func Within(s Store, folder string) Store {
	if folder == "" {
		return s
	}
	return prefixedStore{s, folder + "/"}
}

type prefixedStore struct {
	store  Store
	prefix string
}

func (w prefixedStore) Put(ctx context.Context, key string, data []byte) error {
	return w.store.Put(ctx, w.prefix+key, data)
}

func (w prefixedStore) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	return w.store.Get(ctx, w.prefix+key, from, length)
}

func (w prefixedStore) Delete(ctx context.Context, key string) error {
	return w.store.Delete(ctx, w.prefix+key)
}

func (w prefixedStore) Copy(ctx context.Context, from, to string) error {
	return w.store.Copy(ctx, w.prefix+from, w.prefix+to)
}

func (w prefixedStore) List(ctx context.Context, prefix, after string, limit int) iter.Seq2[Object, error] {
	if after != "" {
		after = w.prefix + after
	}
	return func(yield func(Object, error) bool) {
		for o, err := range w.store.List(ctx, w.prefix+prefix, after, limit) {
			o.Key = strings.TrimPrefix(o.Key, w.prefix)
			if !yield(o, err) {
				return
			}
		}
	}
}

// Kind is a kind of request.
type Kind int

// The kinds, and their number.
const (
	Put Kind = iota
	Get
	List
	Delete
	Copy
	Kinds
)

func (k Kind) String() string { return [...]string{"put", "get", "list", "delete", "copy"}[k] }

// Checked wraps a store. It counts the requests, names the request in each error, and fails a list that is out of order.
type Checked struct {
	Store Store
	Counts
}

// Counts has the totals of a store's requests. Each attempt counts.
type Counts struct {
	// Requests and Failures are by Kind. A missing object is no failure.
	Requests, Failures [Kinds]atomic.Uint64
	Sent, Received     atomic.Uint64 // bytes of objects
}

func (c *Counts) count(kind Kind, key string, err error) error {
	c.Requests[kind].Add(1)
	return c.fail(kind, key, err)
}

func (c *Counts) fail(kind Kind, key string, err error) error {
	if err == nil {
		return nil
	}
	if !errors.Is(err, ErrNotFound) && !errors.Is(err, context.Canceled) {
		c.Failures[kind].Add(1)
	}
	if key == "" {
		return fmt.Errorf("%s: %w", kind, err)
	}
	return fmt.Errorf("%s %q: %w", kind, key, err)
}

// Put implements Store.
func (c *Checked) Put(ctx context.Context, key string, data []byte) error {
	err := c.Store.Put(ctx, key, data)
	if err == nil {
		c.Sent.Add(uint64(len(data)))
	}
	return c.count(Put, key, err)
}

// Get implements Store.
func (c *Checked) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	if from < 0 || length <= 0 && length != ToEnd {
		return nil, permanent{fmt.Errorf("get %q: %d bytes from %d are no range", key, length, from)}
	}
	body, err := c.Store.Get(ctx, key, from, length)
	if err := c.count(Get, key, err); err != nil {
		return nil, err
	}
	return checkedBody{body, c, key}, nil
}

type checkedBody struct {
	io.ReadCloser
	counts *Checked
	key    string
}

func (b checkedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.counts.Received.Add(uint64(n))
	switch {
	case err == io.EOF:
		return n, err
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF): // readers would take it for a short object
		return n, b.counts.fail(Get, b.key, errors.New("the connection broke before the object's end"))
	}
	return n, b.counts.fail(Get, b.key, err)
}

// Delete implements Store.
func (c *Checked) Delete(ctx context.Context, key string) error {
	return c.count(Delete, key, c.Store.Delete(ctx, key))
}

// Copy implements Store.
func (c *Checked) Copy(ctx context.Context, from, to string) error {
	return c.count(Copy, from, c.Store.Copy(ctx, from, to))
}

// List implements Store.
func (c *Checked) List(ctx context.Context, prefix, after string, limit int) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		c.Requests[List].Add(1)
		last := after
		n := 0
		for o, err := range c.Store.List(ctx, prefix, after, limit) {
			if err == nil && (o.Key <= last || !strings.HasPrefix(o.Key, prefix)) {
				err = permanent{fmt.Errorf("the store lists %q after %q; it must list the keys with the prefix in their order", o.Key, last)}
			}
			if n > 0 && n%pageKeys == 0 {
				c.Requests[List].Add(1)
			}
			if !yield(o, c.fail(List, prefix, err)) || err != nil {
				return
			}
			last = o.Key
			n++
		}
	}
}
