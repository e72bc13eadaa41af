package harness

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLink_delaysAndSharesItsRate(t *testing.T) {
	for name, row := range map[string]struct {
		roundTrip, want time.Duration
		rate            int64
	}{
		"plain":                      {},
		"a delay limits no transfer": {roundTrip: 40 * time.Millisecond, want: 20 * time.Millisecond},
		"four share the rate":        {roundTrip: 2 * time.Second, rate: 1 << 20, want: 17 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var link Link
				link.SetRoundTrip(row.roundTrip)
				link.SetRate(row.rate)
				sent := make([]byte, 4<<20)
				_, _ = rand.Read(sent)
				begin := time.Now()
				var all sync.WaitGroup
				for range 4 {
					client, near := net.Pipe()
					far, server := net.Pipe()
					all.Go(func() { link.Join(near, far) })
					all.Go(func() {
						_, _ = server.Write(sent)
						server.Close()
					})
					all.Go(func() {
						got, _ := io.ReadAll(client)
						if took := time.Since(begin); !bytes.Equal(got, sent) || (took-row.want).Abs() > row.want/100 {
							t.Errorf("%d of %d bytes after %v, want %v", len(got), len(sent), took, row.want)
						}
					})
				}
				all.Wait()
			})
		})
	}
}

// BenchmarkLink shows the most that a benchmark can measure through a proxy.
func BenchmarkLink(b *testing.B) {
	for _, roundTrip := range []time.Duration{0, 10 * time.Millisecond, 80 * time.Millisecond} {
		b.Run(roundTrip.String(), func(b *testing.B) {
			server, err := net.Listen("tcp", "localhost:0")
			Must(b, err)
			defer server.Close()
			var link Link
			link.SetRoundTrip(roundTrip)
			out, err := net.Dial("tcp", link.Proxy(b, server.Addr().String()))
			Must(b, err)
			in, err := server.Accept()
			Must(b, err)
			defer in.Close()
			block := make([]byte, 1<<20)
			b.SetBytes(int64(len(block)))
			go func() {
				defer out.Close()
				for range b.N {
					_, _ = out.Write(block)
				}
			}()
			_, err = io.CopyN(io.Discard, in, int64(b.N*len(block)))
			Must(b, err)
		})
	}
}
