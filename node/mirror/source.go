package mirror

import (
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
	// requestsAtOnce bounds one node's HTTP connections for a feed, and the batches in its memory.
	requestsAtOnce = 16
)

// source holds one node's connections to the source of a feed.
type source struct {
	catalog.FeedSource
	http    *http.Client
	current atomic.Int64  // index of the URL that has answered last
	batches chan struct{} // has an entry for each batch in memory
	memory  *memory
	rabbit  *pool // nil if the source is Millrace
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
	s := &source{FeedSource: f.Source, memory: memory, batches: make(chan struct{}, requestsAtOnce), http: &http.Client{
		Timeout: sourceTimeout,
		// A redirect could take the password elsewhere.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, TLSClientConfig: settings.Clone(), TLSHandshakeTimeout: dialTimeout,
			MaxConnsPerHost: requestsAtOnce, MaxIdleConnsPerHost: requestsAtOnce, IdleConnTimeout: time.Minute,
		},
	}}
	if len(f.Source.Rabbit) > 0 {
		s.rabbit, err = newPool(f, settings, memory)
	}
	return s, err
}

// close gives the workers a second to say goodbye to RabbitMQ.
func (s *source) close() {
	s.http.CloseIdleConnections()
	if s.rabbit != nil {
		time.AfterFunc(time.Second, s.rabbit.abort)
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

// get asks one node of the source after the other, until one answers.
func (s *source) get(ctx context.Context, path string) (body []byte, err error) {
	first := int(s.current.Load())
	for i := range s.HTTP {
		at := (first + i) % len(s.HTTP)
		if body, err = s.getFrom(ctx, s.HTTP[at], path); err == nil || errors.Is(err, errNotFound) {
			s.current.Store(int64(at))
			break
		}
	}
	if err != nil {
		return nil, sourceFailed(err)
	}
	return body, nil
}

func (s *source) getFrom(ctx context.Context, base, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
	if err != nil {
		return nil, err
	}
	req.SetBasicAuth(s.User, s.Password)
	res, err := s.http.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, fmt.Errorf("%s: %w", base, failed.Err)
	} else if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, res.Body, definitions.BytesMax))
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
	cut, err := s.cutByName(ctx, name)
	if err != nil {
		return 0, err
	}
	return cut.Description.First, nil
}
