package objectstest

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/millrace/millrace/bucket/objects"
)

// Server is an S3 server on loopback with one bucket. It takes any secret.
type Server struct {
	// Config reaches the prefix "prod" of the bucket "backups".
	Config    objects.Config
	intercept atomic.Pointer[Interceptor]
}

// An Interceptor answers a request in place of the store. It may pass the request on.
type Interceptor func(w http.ResponseWriter, r *http.Request, store http.Handler)

// Secret is the secret key in the server's file of credentials.
const Secret = "not-to-be-shown"

// NewServer starts a server that runs until the test ends.
func NewServer(t testing.TB) *Server {
	t.Helper()
	backend := s3mem.New()
	s := new(Server)
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	store := gofakes3.New(backend, gofakes3.WithTimeSkewLimit(0)).Server()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept := s.intercept.Load(); intercept != nil && *intercept != nil {
			(*intercept)(w, r, store)
			return
		}
		store.ServeHTTP(w, r)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // the store complains of each download that a reader ends early
	server.Start()
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	s.Config = objects.Config{URL: "s3://backups/prod", Endpoint: server.URL, Region: "us-east-1", Credentials: filepath.Join(t.TempDir(), "credentials")}
	if err := os.WriteFile(s.Config.Credentials, []byte("aws_access_key_id = tester\naws_secret_access_key = "+Secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

// Intercept gives all requests to f from now on. With nil the store gets them again.
func (s *Server) Intercept(f Interceptor) { s.intercept.Store(&f) }

// Down is an Interceptor that refuses every request.
func Down(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
	w.WriteHeader(http.StatusServiceUnavailable)
}

// Archived is an Interceptor that answers as S3 does for an object in Glacier.
func Archived(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
	w.WriteHeader(http.StatusForbidden)
	_, _ = io.WriteString(w, "<Error><Code>InvalidObjectState</Code></Error>")
}

// Expiring returns an Interceptor for a bucket with the lifecycle rule "tidy", whose settings the client may
// not read. date returns when a request's object expires, or the zero time.
func Expiring(date func(*http.Request) time.Time) Interceptor {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if query := r.URL.Query(); query.Has("lifecycle") || query.Has("versioning") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		if at := date(r); !at.IsZero() {
			w.Header().Set("X-Amz-Expiration", `expiry-date="`+at.UTC().Format(http.TimeFormat)+`", rule-id="tidy"`)
		}
		store.ServeHTTP(w, r)
	}
}

// Flags returns the flags by which a node or a command reaches a store.
func Flags(c objects.Config) []string {
	flags := []string{"--bucket-url", c.URL}
	for _, f := range [][2]string{{"endpoint", c.Endpoint}, {"region", c.Region}, {"ca", c.CA}, {"credentials", c.Credentials}} {
		if f[1] != "" {
			flags = append(flags, "--bucket-"+f[0], f[1])
		}
	}
	return flags
}

// Open opens a store until the test ends.
func Open(t testing.TB, c objects.Config) *objects.Client {
	t.Helper()
	client, err := objects.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}
