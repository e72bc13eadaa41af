package mirror

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

var (
	errMissing = errors.New("the source has no such stream")
	// errNotFound is the answer 404.
	errNotFound = errors.New("404")
)

func sourceFailed(err error) error { return fmt.Errorf("%w: %w", admin.ErrSource, err) }

const (
	// sourceTimeout bounds one request to a source.
	sourceTimeout = 30 * time.Second
	// listTimeout is how long one node of the source may work on a list before the next is asked too.
	listTimeout = 8 * time.Second
	// requestsAtOnce bounds one node's HTTP connections for a feed, and the batches in its memory.
	requestsAtOnce = 16
)

// source holds one node's connections to the source of a feed. The method in returns the source for one virtual
// host's streams.
type source struct {
	catalog.FeedSource
	memory *memory
	rabbit *pool // nil if the source is Millrace
	*shared
}

// shared is what the virtual hosts of a source have in common.
type shared struct {
	feed *catalog.Feed
	tls  *tls.Config
	// site returns catalog.State.Site of this cluster.
	site     func() string
	http     *http.Client
	current  atomic.Int64  // index of the URL that has answered last
	batches  chan struct{} // has an entry for each batch in memory
	upstream sourceMirrors

	mu     sync.Mutex
	vhosts map[string]*source // by their names here
}

// newSource checks the addresses and certificates, and connects to nothing yet.
func newSource(f *catalog.Feed, memory *memory) (*source, error) {
	settings, err := tlsOf(&f.Source)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", catalog.ErrBadArgument, err)
	}
	for _, address := range f.Source.HTTP {
		if _, err := parseURL(address, "http", "https"); err != nil {
			return nil, err
		}
	}
	common := &shared{feed: f, tls: settings, site: func() string { return "" }, batches: make(chan struct{}, requestsAtOnce), vhosts: map[string]*source{}}
	common.http = &http.Client{
		Timeout: sourceTimeout,
		// A redirect could take the password elsewhere.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, TLSClientConfig: settings.Clone(), TLSHandshakeTimeout: dialTimeout,
			MaxConnsPerHost: requestsAtOnce, MaxIdleConnsPerHost: requestsAtOnce, IdleConnTimeout: time.Minute,
		},
	}
	return common.add(f.VHost, memory)
}

// add creates the source for a virtual host. The caller holds the lock if other goroutines can reach c.
func (c *shared) add(vhost string, memory *memory) (_ *source, err error) {
	s := &source{FeedSource: c.feed.Source, memory: memory, shared: c}
	s.VHost = c.feed.SourceVHost(vhost)
	if len(s.Rabbit) > 0 {
		if s.rabbit, err = newPool(c.feed, s.VHost, c.tls, memory); err != nil {
			return nil, err
		}
		s.rabbit.ask = s.getJSON
	}
	c.vhosts[vhost] = s
	return s, nil
}

// in returns the source for the mirrors in one virtual host of this cluster.
func (s *source) in(vhost string) *source {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.vhosts[vhost]; known != nil {
		return known
	}
	added, _ := s.add(vhost, s.memory) // newSource has checked the addresses
	return added
}

func (s *source) close() {
	s.http.CloseIdleConnections()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.vhosts {
		if one.rabbit != nil {
			one.rabbit.close()
		}
	}
}

// parseURL accepts a URL with one of two schemes. Its errors don't repeat the URL, which may hold a
// password.
func parseURL(address, plain, secure string) (*url.URL, error) {
	u, err := url.Parse(address)
	switch {
	case err != nil || u.Scheme != plain && u.Scheme != secure || u.Hostname() == "" || u.RawQuery != "" || u.Fragment != "":
		return nil, fmt.Errorf("%w: an address of the source must look like %s://HOST:PORT or %s://HOST:PORT", catalog.ErrBadArgument, plain, secure)
	case u.User != nil:
		return nil, fmt.Errorf("%w: an address of the source must hold no user or password", catalog.ErrBadArgument)
	}
	return u, nil
}

func tlsOf(s *catalog.FeedSource) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if s.CA != "" {
		if c.RootCAs = x509.NewCertPool(); !c.RootCAs.AppendCertsFromPEM([]byte(s.CA)) {
			return nil, errors.New("the source's authorities hold no certificate in PEM")
		}
	}
	if s.Cert != "" || s.Key != "" {
		pair, err := tls.X509KeyPair([]byte(s.Cert), []byte(s.Key))
		if err != nil {
			return nil, fmt.Errorf("the client certificate for the source: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

// get makes a request that the source answers at once. The spare tries outlast an election there.
func (s *source) get(ctx context.Context, path string) ([]byte, error) {
	return s.fetch(ctx, path, hedgeAfter, 3)
}

// fetch asks one node of the source after the other, until one answers.
func (s *source) fetch(ctx context.Context, path string, timeout time.Duration, spares int) ([]byte, error) {
	type answer struct {
		body []byte
		at   int
		err  error // errNotFound
	}
	first := int(s.current.Load())
	a, err := race[answer]{tries: len(s.HTTP), spares: spares, timeout: timeout, try: func(ctx context.Context, n int, alive func()) (answer, error) {
		at := (first + n) % len(s.HTTP)
		body, err := s.call(ctx, http.MethodGet, s.HTTP[at], path, nil, alive)
		if err != nil && !errors.Is(err, errNotFound) {
			return answer{}, err
		}
		return answer{body, at, err}, nil
	}}.run(ctx)
	if err == nil {
		s.current.Store(int64(a.at))
	}
	if err := cmp.Or(err, a.err); err != nil {
		return nil, sourceFailed(err)
	}
	return a.body, nil
}

// call makes one request to one node.
func (s *source) call(ctx context.Context, method, base, path string, content []byte, alive func()) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, base+path, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	req.SetBasicAuth(s.User, s.Password)
	if content != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	res, err := s.http.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, fmt.Errorf("%s: %w", base, failed.Err)
	} else if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, livelyReader{res.Body, alive}, definitions.BytesMax))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", base, err)
	}
	if res.StatusCode == http.StatusOK {
		return body, nil
	}
	var failure struct{ Message, Reason string } // Millrace's and RabbitMQ's
	_ = json.Unmarshal(body, &failure)           // the status is enough
	if err = errNotFound; res.StatusCode != http.StatusNotFound {
		err = fmt.Errorf("%d", res.StatusCode)
	}
	return nil, fmt.Errorf("%s answers %w %s %.200q", base, err, http.StatusText(res.StatusCode), failure.Message+failure.Reason)
}

func (s *source) getJSON(ctx context.Context, path string, into any) error {
	body, err := s.get(ctx, path)
	return decodeAnswer(body, err, into)
}

// getList is getJSON for an answer that costs the source much, and so must not be asked for in haste.
func (s *source) getList(ctx context.Context, path string, into any) error {
	body, err := s.fetch(ctx, path, listTimeout, 0)
	return decodeAnswer(body, err, into)
}

func decodeAnswer(body []byte, err error, into any) error {
	if err == nil {
		if err = json.Unmarshal(body, into); err != nil {
			return sourceFailed(fmt.Errorf("its answer is not the expected JSON: %w", err))
		}
	}
	return err
}

// firstOffset returns where a new mirror of a stream begins.
func (s *source) firstOffset(ctx context.Context, name string) (chunk.Offset, error) {
	if s.rabbit != nil {
		return s.rabbit.firstOffset(ctx, name)
	}
	point, err := s.restorePointByName(ctx, name)
	if err != nil {
		return 0, err
	}
	return point.Description.First, nil
}
