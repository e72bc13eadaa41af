package objects

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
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

// An answer that passes the check reaches the library unchanged.
func FuzzCheckAnswer(f *testing.F) {
	f.Add(200, `<?xml version="1.0"?> <!-- note --> <s3:ListBucketResult></s3:ListBucketResult>`)
	f.Add(404, "<Error><Code>NoSuchKey</Code></Error>")
	f.Add(200, "<!DOCTYPE html><html>")
	f.Fuzz(func(t *testing.T, status int, body string) {
		response := &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body))}
		if checkAnswer(httptest.NewRequest(http.MethodGet, "/bucket?list-type=2", nil), response) != nil {
			return
		}
		named := strings.Contains(body, "List") || strings.Contains(body, "Error")
		if got, err := io.ReadAll(response.Body); string(got) != body || err != nil || !named {
			t.Errorf("%q passes as %q: %v", body, got, err)
		}
	})
}
