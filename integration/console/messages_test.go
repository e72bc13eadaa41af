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
	"github.com/millrace/millrace/wire/osiris/osiristest"
)

// The console pages through messages by offset and by time. It shortens large bodies, and does not
// unpack a huge sub-batch.
func TestMessages_pages(t *testing.T) {
	t.Parallel()
	const path = "/console/stream/messages?vhost=/&stream=s&"
	n := harness.Start(t)
	conn := dial(t, n, "")
	harness.Must(t, conn.Create(t.Context(), "s", nil))
	x := func(size int) []byte { return bytes.Repeat([]byte("x"), size) }
	pub := publish(t, conn, "s", "", []byte("a"), x(16<<10), x(900<<10))
	harness.Must(t, pub.SendSubBatch(10, chunk.CompressionGzip, []byte("b"), []byte("c"), []byte("d")))
	harness.Must(t, pub.SendSubBatch(11, chunk.CompressionGzip, x(16<<20), x(1)))
	harness.Must(t, pub.Send(12, []byte("e")))
	harness.Must(t, pub.Drain(t.Context()))
	n.Stop()
	n.Restart() // the chunks now come from files
	for query, want := range map[string]string{
		"count=100":                "0:a 1:x 2:x… 3:b 4:c 5:d 6:! 8:e next 9",
		"count=1":                  "8:e next 9",
		"offset=4&count=1":         "4:c next 5",
		"offset=99":                "next 99",
		"time=1&count=1":           "0:a next 1",
		"time=9999999999999":       "next 9",
		"match=d&offset=0&count=1": "5:d next 6",
		"match=x&count=1":          "6:! next 9",
		"match=x&before=6":         "1:x 2:x… next 6",
		"before=5&count=2":         "3:b 4:c next 5",
		"before=8&count=3":         "4:c 5:d 6:! next 8",
		"before=0":                 "next 0",
		"before=6&after=4":         "4:c 5:d next 6",
		"after=9":                  "next 9",
		"offset=2&whole=true":      "2:x next 3",
	} {
		var page console.MessagePage
		harness.Must(t, n.Call("GET", path+query, nil, &page))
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
		got += fmt.Sprint("next ", page.Next)
		if got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	for _, query := range []string{"count=0", "count=101", "field=a==", "property=.", "where=a+and+b", "before=x", "after=x", "offset=-1", "time=noon", "offset=99999999999999999999"} {
		withPassword(t, n, "guest", "guest").want(400, "GET", path+query)
	}
}

// TestMessages_holes pages through a stream that lacks most of its offsets, in both directions.
func TestMessages_holes(t *testing.T) {
	t.Parallel()
	const far = 1 << 40
	source, site := harness.StartFakeRabbit(t), rig.Site{T: t, Node: harness.Start(t)}
	source.Replace("s", osiristest.Chunk{Offset: 7, Timestamp: 1000, Entries: osiristest.Messages("a", "b", "c")})
	site.Run("mirror create old", source.Flags...)
	site.Await("s", "level", 10)
	source.Replace("s", osiristest.Chunk{Offset: far, Timestamp: 2000, Entries: osiristest.Messages("d", "e")})
	rig.Eventually(t, "the mirror halts", func() bool { return strings.Contains(site.Log(), "a mirror stops") })
	site.Run("mirror resume old --stream s --accept-gap")
	site.Await("s", "level", far+2)
	for query, want := range map[string]string{
		"count=100": "0 abcde 0", "count=3": "2 cde 0", "count=2": "3 de 0", "before=1000&count=2": "1 bc 2",
		"offset=9&count=2": "2 cd 1", "offset=1000&count=1": "3 d 1", "offset=0&count=1": "0 a 4", "match=a": "0 a 0", "before=3": "0  5",
	} {
		var page console.MessagePage
		harness.Must(t, site.Call("GET", "/console/stream/messages?vhost=/&stream=s&"+query, nil, &page))
		bodies := ""
		for _, m := range page.Messages {
			bodies += string(m.Body)
		}
		if got := fmt.Sprintf("%d %s %d", page.Older, bodies, page.Newer); got != want {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
		if page.Older+page.Searched+page.Newer != 5 {
			t.Errorf("%s: the counts don't add up in %+v", query, page)
		}
	}
	// A page has the time at which it has stopped, even without a match.
	for query, want := range map[string]int64{"count=2": 2000, "count=3": 1000, "match=x": 1000, "match=x&after=1000": 2000, "offset=0&count=3": 1000, "offset=0&match=x": 2000} {
		var page console.MessagePage
		harness.Must(t, site.Call("GET", "/console/stream/messages?vhost=/&stream=s&"+query, nil, &page))
		if page.ReachedMS != want {
			t.Errorf("%s: the search has reached %d, want %d", query, page.ReachedMS, want)
		}
	}
	if err := site.Call("POST", "/console/stream/messages?vhost=/&stream=s", console.NewMessage{}, nil); err == nil || !strings.Contains(err.Error(), "mirror") {
		t.Errorf("publishing to a mirror: %v", err)
	}
}

func TestMessages_publish(t *testing.T) {
	t.Parallel()
	const path = "/console/stream/messages?vhost=/&stream=s"
	n := harness.Start(t)
	harness.Must(t, dial(t, n, "").Create(t.Context(), "s", nil))
	for _, region := range []string{"eu", "us"} {
		harness.Must(t, n.Call("POST", path, console.NewMessage{Body: `{"to":"` + region + `"}`, Properties: [][2]string{{"subject", hostile}, {"region", region}}}, nil))
	}
	for _, refused := range []console.NewMessage{{Properties: [][2]string{{"a", "1"}, {"a", "2"}}}, {Body: strings.Repeat("x", admin.BodyBytesMax)}} {
		if n.Call("POST", path, refused, nil) == nil {
			t.Errorf("%.40v is accepted", refused)
		}
	}
	for _, query := range []string{"field=to%3Deu", "property=region%3Deu+subject~owned", "where=" + url.QueryEscape("region < 'f' AND UTC() > 0")} {
		var page console.MessagePage
		harness.Must(t, n.Call("GET", path+"&"+query, nil, &page))
		if len(page.Messages) != 1 || string(page.Messages[0].Body) != `{"to":"eu"}` || page.End != 2 {
			t.Errorf("%s: got %+v", query, page)
		}
	}
}

func TestMessages_namesStayNames(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	conn := dial(t, n, "")
	for _, name := range []string{".", "..", "a/b", "a%2Fb", "a?b#c&stream=.", "a b+c", "messages", turned, strings.Repeat("x", 255)} {
		harness.Must(t, conn.Create(t.Context(), name, nil))
		publish(t, conn, name, "", []byte(name))
		query := url.Values{"vhost": {"/"}, "stream": {name}}.Encode()
		var page console.MessagePage
		harness.Must(t, n.Call("GET", "/console/stream/history?"+query, nil, nil))
		harness.Must(t, n.Call("GET", "/console/stream/messages?"+query, nil, &page))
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
		harness.Must(t, conn.Create(t.Context(), stream, nil))
		publish(t, conn, stream, "", numbered(3)...)
		for i := range 5000 {
			harness.Must(t, conn.StoreOffset(fmt.Sprint(i), stream, 2))
		}
		harness.Must(t, conn.StoreOffset("worst", stream, 0))
	}
	rig.Retry(t, time.Minute, func() error {
		var list admin.Across[struct{ Readers []admin.TrackingEntry }]
		harness.Must(t, n.Call("GET", "/console/streams", nil, &list))
		for _, s := range list.Items {
			if len(s.Readers) != 5000 || s.Readers[0].Name != "worst" {
				return fmt.Errorf("a stream has %d readers, or lacks the worst", len(s.Readers))
			}
		}
		return nil
	})
}
