package backup

import (
	"bytes"
	"encoding/hex"
	"net/http/httptest"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

var (
	oneRequest = EncodeFetchRequests([]FetchRequest{{Incarnation: 1, Known: 2, Epoch: 3, Anchor: 4, Next: 5, VHost: "/", Name: "s"}})
	oneResult  = encodeFetchResults([]FetchResult{{Status: FetchChanged, Incarnation: 2, Epoch: 3, Point: []byte("p"), Chunks: []byte("c")}})
)

func TestFetch_keepsItsFormat(t *testing.T) {
	for want, got := range map[string][]byte{
		"00000000000000010000000000000002000000000000000300000000000000040000000000000005012f0173": oneRequest,
		"010000000000000002000000000000000300000001700000000163":                                   oneResult,
	} {
		if hex.EncodeToString(got) != want {
			t.Errorf("got %x, want %s", got, want)
		}
	}
	for _, bad := range [][]byte{oneRequest[:43], bytes.Repeat(oneRequest, FetchStreamsMax+1)} {
		if _, err := decodeFetchRequests(bad); err == nil {
			t.Errorf("requests of %d bytes are accepted", len(bad))
		}
	}
	for _, bad := range [][]byte{nil, oneResult[:26], bytes.Repeat(oneResult, 2), append([]byte{9}, oneResult[1:]...)} {
		if _, err := DecodeFetchResults(bad, 1); err == nil {
			t.Errorf("the result %x is accepted", bad)
		}
	}
}

func FuzzMirrorCalls(f *testing.F) {
	batch, sent := archive.Batch{Chunks: []archive.Chunk{{Content: chunk.Content{Entries: 1, Records: 1, Data: chunk.AppendSimple(nil, []byte("m"))}}}}, httptest.NewRecorder()
	writeBatch(sent, binary(appendEnd(batch.Encode(), batch.Chunks, 1)))
	f.Add(sent.Body.Bytes())
	batch.Chunks[0].Marks = []archive.Mark{{PublisherName: "p", Sequence: 1, Batches: tracking.KafkaBatches{{Count: 1}}}}
	writeBatch(sent, binary(appendEnd(batch.Encode(), batch.Chunks, 1)))
	f.Add(sent.Body.Bytes())
	f.Add(oneRequest)
	f.Add(oneResult)
	f.Fuzz(func(t *testing.T, body []byte) {
		if list, err := decodeFetchRequests(body); err == nil && !bytes.Equal(EncodeFetchRequests(list), body) {
			t.Errorf("the requests %+v encode differently", list)
		}
		if list, err := DecodeFetchResults(body, 1); err == nil && !bytes.Equal(encodeFetchResults(list), body) {
			t.Errorf("the results %+v encode differently", list)
		}
		_ = ReadChunks(bytes.NewReader(body), func(c archive.Chunk) error {
			if err := c.Check(); err != nil {
				t.Errorf("a malformed chunk is passed on: %v", err)
			}
			return nil
		})
	})
}
