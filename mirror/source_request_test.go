package mirror

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/segstore/chunk"
)

// sourceInMemory returns a source whose requests reach a handler without a socket.
func sourceInMemory(t *testing.T, handler http.HandlerFunc) *source {
	const address = "127.0.0.1:7080"
	network := new(nettest.Network)
	l, errListen := network.Listen(address)
	s, err := newSource(&catalog.Feed{Source: catalog.FeedSource{HTTP: []string{"http://" + address}}}, &memory{})
	if err := errors.Join(errListen, err); err != nil {
		t.Fatal(err)
	}
	s.http.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return network.Dial(address) }}
	s.newEnough.Store(true)
	connections := 0
	server := &http.Server{Handler: handler, ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
		connections++
		return context.WithValue(ctx, connectionKey{}, connections)
	}}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() {
		s.close()
		_ = server.Close()
	})
	return s
}

type connectionKey struct{}

// connectionOf numbers the connections to a sourceInMemory from 1.
func connectionOf(r *http.Request) int {
	n, _ := r.Context().Value(connectionKey{}).(int)
	return n
}

// Behind a load balancer, only a new connection leads to another node.
func TestSource_redialsAfterANodesFailure(t *testing.T) {
	for status, redials := range map[int]bool{http.StatusServiceUnavailable: true, http.StatusNotFound: false} {
		synctest.Test(t, func(t *testing.T) {
			s := sourceInMemory(t, func(w http.ResponseWriter, r *http.Request) {
				if connectionOf(r) == 1 {
					http.Error(w, "{}", status)
				}
			})
			_, _ = s.get(t.Context(), "/")
			if _, err := s.get(t.Context(), "/"); (err == nil) != redials {
				t.Errorf("the request after a %d gets %v", status, err)
			}
		})
	}
}

// Ten chunks arrive with pauses of 20 s. They are requested once, and those before a silence are kept.
func TestSource_timesOutOnlyOnSilence(t *testing.T) {
	var batch archive.Batch
	for offset := range chunk.Offset(10) {
		batch.Chunks = append(batch.Chunks, archive.Chunk{Content: chunk.Content{BaseOffset: offset, Entries: 1, Records: 1, Data: chunk.AppendSimple(nil, make([]byte, 1000))}})
	}
	encoded := batch.Encode()
	pieces := slices.Collect(slices.Chunk(encoded, batch.Chunks[0].Size()))
	pieces[0] = append(binary.BigEndian.AppendUint32(nil, uint32(len(encoded))), pieces[0]...)
	for sent, want := range map[int]error{10: nil, 4: admin.ErrSource} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int32
			s := sourceInMemory(t, func(w http.ResponseWriter, r *http.Request) {
				requests.Add(1)
				for _, piece := range pieces[:sent] {
					_, _ = w.Write(piece)
					_ = http.NewResponseController(w).Flush()
					select {
					case <-time.After(20 * time.Second):
					case <-r.Context().Done():
					}
				}
				if want != nil {
					<-r.Context().Done()
				}
			})
			got := 0
			err := s.chunks(t.Context(), 1, 0, 10, func(chunks []archive.Chunk) error {
				got += len(chunks)
				return nil
			})
			if !errors.Is(err, want) || got != sent || requests.Load() != 1 {
				t.Errorf("%d of %d chunks arrive in %d requests: %v", got, sent, requests.Load(), err)
			}
		})
	}
}
