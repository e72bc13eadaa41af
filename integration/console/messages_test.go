package console

import (
	"bytes"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/console"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestMessages_pages(t *testing.T) {
	t.Parallel()
	const path = "/console/stream/messages?vhost=/&stream=s&"
	n := harness.Start(t)
	conn := dial(t, n, "")
	must(t, conn.Create(t.Context(), "s", nil))
	x := func(size int) []byte { return bytes.Repeat([]byte("x"), size) }
	pub := publish(t, conn, "s", "", []byte("a"), x(16<<10), x(900<<10))
	must(t, pub.SendSubBatch(10, chunk.CompressionGzip, []byte("b"), []byte("c"), []byte("d")))
	must(t, pub.SendSubBatch(11, chunk.CompressionGzip, x(16<<20), x(1)))
	must(t, pub.Send(12, []byte("e")))
	must(t, pub.Drain(t.Context()))
	n.Stop()
	n.Restart() // the chunks now come from files
	for query, want := range map[string]string{
		"count=100":          "0:a 1:x 2:x… 3:b 4:c 5:d 6:! 8:e next 9",
		"count=1":            "8:e next 9",
		"offset=4&count=1":   "4:c next 5",
		"offset=99":          "next 99",
		"time=1&count=1":     "0:a next 1",
		"time=9999999999999": "next 9",
		"match=d&count=1":    "5:d next 6",
	} {
		var page console.MessagePage
		must(t, n.Call("GET", path+query, nil, &page))
		got := ""
		for _, m := range page.Messages {
			got += fmt.Sprintf("%d:%.1s", m.Offset, m.Body)
			if m.Truncated && len(m.Body) == 16<<10 {
				got += "…"
			} else if m.Problem != "" {
				got += "!"
			}
			got += " "
		}
		if got += fmt.Sprint("next ", page.Next); got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	for _, query := range []string{"count=0", "count=101", "offset=-1", "time=noon", "offset=99999999999999999999"} {
		withPassword(t, n, "guest", "guest").want(400, "GET", path+query)
	}
}

func TestMessages_namesStayNames(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	conn := dial(t, n, "")
	for _, name := range []string{".", "..", "a/b", "a%2Fb", "a?b#c&stream=.", "a b+c", "messages", turned, strings.Repeat("x", 255)} {
		must(t, conn.Create(t.Context(), name, nil))
		publish(t, conn, name, "", []byte(name))
		query := url.Values{"vhost": {"/"}, "stream": {name}}.Encode()
		var page console.MessagePage
		must(t, n.Call("GET", "/console/stream/history?"+query, nil, nil))
		must(t, n.Call("GET", "/console/stream/messages?"+query, nil, &page))
		if len(page.Messages) != 1 || string(page.Messages[0].Body) != name {
			t.Errorf("%q has %+v", name, page)
		}
	}
}

// TestStreams_keepTheWorstReaders: a node reports 10,000 stored offsets, shared among streams.
func TestStreams_keepTheWorstReaders(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	conn := dial(t, n, "")
	for _, stream := range []string{"a", "b"} {
		must(t, conn.Create(t.Context(), stream, nil))
		publish(t, conn, stream, "", numbered(3)...)
		for i := range 5000 {
			must(t, conn.StoreOffset(fmt.Sprint(i), stream, 2))
		}
		must(t, conn.StoreOffset("worst", stream, 0))
	}
	rig.Retry(t, time.Minute, func() error {
		var list admin.Across[struct{ Readers []admin.Reference }]
		must(t, n.Call("GET", "/console/streams", nil, &list))
		for _, s := range list.Items {
			if len(s.Readers) != 5000 || s.Readers[0].Reference != "worst" {
				return fmt.Errorf("a stream has %d readers, or lacks the worst", len(s.Readers))
			}
		}
		return nil
	})
}
