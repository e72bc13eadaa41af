package objects

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/nettest"
)

// A store takes 10 kB/s. The upload fails only if the store stops reading.
func TestS3_putTimesOutOnlyOnSilence(t *testing.T) {
	const address, size = "127.0.0.1:9000", 1 << 20
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	for taken, want := range map[int64]error{size: nil, size / 2: errSilent} {
		synctest.Test(t, func(t *testing.T) {
			network := new(nettest.Network)
			l, errListen := network.Listen(address)
			s, err := openS3(Config{Endpoint: "http://" + address, Region: "test", Credentials: "env"}, Location{Bucket: "bucket"})
			if err := errors.Join(errListen, err); err != nil {
				t.Fatal(err)
			}
			s.transport.current.Load().DialContext = network.DialContext
			server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				_, _ = io.CopyN(io.Discard, nettest.SlowReader{Reader: r.Body, BytesPerSecond: 10_000}, taken)
				if want != nil {
					time.Sleep(time.Minute)
				}
			})}
			go func() { _ = server.Serve(l) }()
			began := time.Now()
			if err := s.Put(t.Context(), "key", make([]byte, size)); !errors.Is(err, want) {
				t.Errorf("after %v: got %v, want %v", time.Since(began), err, want)
			}
			_ = server.Shutdown(t.Context())
		})
	}
}
