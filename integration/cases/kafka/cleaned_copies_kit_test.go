//go:build cases

package kafka

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/mirror"
)

// eagerCleaning makes a round follow each unit, which holds about eight batches of a copiedTable.
var eagerCleaning = []string{compact, "segment.bytes=32768", "segment.ms=1000", "min.cleanable.dirty.ratio=0"}

// copiedTable is the topic "table", with all that was written to it on any site.
type copiedTable struct {
	t       *testing.T
	writer  tables.Writer
	written tables.Written
}

func cleaningSite(t *testing.T) rig.Site { return emptySite(t, rig.RetainOften...) }

// startCopiedTable returns once the cleaner has removed records.
func startCopiedTable(t *testing.T, configs ...string) (rig.Site, *copiedTable) {
	s := startPrimary(t)
	return s, createCopiedTable(s, configs...)
}

func createCopiedTable(s rig.Site, configs ...string) *copiedTable {
	s.T.Helper()
	dial(s.T, s.Node).create("table", 1, slices.Concat(eagerCleaning, configs)...)
	table := &copiedTable{t: s.T, writer: tables.Writer{Keys: 200, ValueBytes: 500}}
	table.write(s, 60)
	table.awaitRound(s)
	return table
}

// write sends uncompressed batches, each in a chunk of its own.
func (x *copiedTable) write(s rig.Site, batches int) {
	x.t.Helper()
	c := dialOnceOpen(x.t, s.Node, "table")
	for range batches {
		var messages []tables.Message
		for range 10 {
			messages = append(messages, x.writer.Next())
		}
		x.send(c, messages...)
	}
}

func (x *copiedTable) send(c *conn, messages ...tables.Message) {
	x.t.Helper()
	var records []*kgo.Record
	for _, m := range messages {
		records = append(records, &kgo.Record{Key: m.Key, Value: m.Value, Timestamp: time.Now()})
	}
	base := produced(c.want(0, produce("table", encodedBatch(x.t, "none", records...))))[0].BaseOffset
	for i, m := range messages {
		m.Offset = uint64(base) + uint64(i)
		x.written = append(x.written, m)
	}
}

// awaitRound waits until a site has one record of each key at most.
func (x *copiedTable) awaitRound(s rig.Site) {
	x.t.Helper()
	rig.Eventually(x.t, "the cleaner has read all records", func() bool {
		got := x.read(s, "table")
		keys := map[string]bool{}
		for _, m := range got {
			keys[string(m.Key)] = true
		}
		cleaning := describe(x.t, s.Node, "table-0").Cleaning
		return len(keys) == len(got) && cleaning != nil && cleaning.DirtyBytes == 0
	})
}

// awaitPurge waits until a site has dropped its tombstones, except one that is the last record.
func (x *copiedTable) awaitPurge(s rig.Site) {
	x.t.Helper()
	rig.Eventually(x.t, "the tombstones are gone", func() bool {
		got := x.read(s, "table")
		return !slices.ContainsFunc(got[:len(got)-1], func(m tables.Message) bool { return m.Value == nil })
	})
}

func (x *copiedTable) end() uint64 { return x.written[len(x.written)-1].Offset + 1 }

func (x *copiedTable) read(s rig.Site, topic string) (got []tables.Message) {
	x.t.Helper()
	c := dialOnceOpen(x.t, s.Node, topic)
	defer c.Close()
	for position, end := int64(0), c.offset(topic, latest); position < end; {
		p := fetched(c.want(0, fetch(topic, position)))[0]
		decoded, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: position}, &p, kgo.DefaultDecompressor(), nil)
		harness.Must(x.t, decoded.Err)
		for _, r := range decoded.Records {
			got = append(got, tables.Message{Offset: uint64(r.Offset), Key: r.Key, Value: r.Value})
		}
		position = next
	}
	return got
}

// want checks that a site has the table of all written records.
func (x *copiedTable) want(s rig.Site, when string) {
	x.t.Helper()
	if err := x.written.Check(x.read(s, "table"), 0, x.end()); err != nil {
		x.t.Fatalf("T1: %s: %v", when, err)
	}
}

// wantUpTo is want for a site that may lack the newest records, which count as lost from then on.
func (x *copiedTable) wantUpTo(s rig.Site, least uint64, when string) {
	x.t.Helper()
	next := describe(x.t, s.Node, "table-0").NextOffset
	if next < least {
		x.t.Fatalf("T1: %s: the topic ends at %d, before %d", when, next, least)
	}
	x.written = slices.DeleteFunc(x.written, func(m tables.Message) bool { return m.Offset >= next })
	x.want(s, when)
}

func (x *copiedTable) awaitMirror(s rig.Site) {
	x.t.Helper()
	s.Await("table-0", mirror.CaughtUp, x.end())
}

// proxyTo returns the address of a proxy for a site's HTTP port. before sees the name of each call of package backup, and
// may drop it. bytesMax truncates the answers with chunks, unless it is 0.
func proxyTo(s rig.Site, bytesMax int64, before func(call string) (passes bool)) string {
	target, err := url.Parse(s.HTTP)
	harness.Must(s.T, err)
	proxy := &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.SetURL(target) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
		ModifyResponse: func(res *http.Response) error {
			if bytesMax > 0 && res.Request.URL.Path == backup.Path+"chunks" {
				res.Body = struct {
					io.Reader
					io.Closer
				}{io.LimitReader(res.Body, bytesMax), res.Body}
			}
			return nil
		},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if call, isBackup := strings.CutPrefix(r.URL.Path, backup.Path); isBackup && !before(call) {
			http.Error(w, "dropped", http.StatusTeapot)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	s.T.Cleanup(server.Close)
	return server.URL
}
