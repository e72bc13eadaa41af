package objects

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/usertext"
)

// transport reads bucket.ca again when the store shows an unknown authority, so that a rotation needs no restart.
// It fails a request whose answer is not S3's (answers.go).
type transport struct {
	caFile  string
	current atomic.Pointer[http.Transport]
}

func (t *transport) load() error {
	authorities, err := usertext.Authorities(t.caFile)
	if err != nil {
		return fmt.Errorf("bucket.ca: %w", err)
	}
	old := t.current.Swap(&http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: authorities}, TLSHandshakeTimeout: silenceMax,
		MaxIdleConnsPerHost: idleConnectionsMax, IdleConnTimeout: time.Minute, DisableCompression: true,
	})
	if old != nil {
		old.CloseIdleConnections()
	}
	return nil
}

// RoundTrip does not repeat the failed request, because its body is closed. Uploads and reads try again later.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.current.Load().RoundTrip(r)
	if t.caFile != "" && errors.As(err, new(x509.UnknownAuthorityError)) {
		if unreadable := t.load(); unreadable != nil {
			return nil, unreadable
		}
	}
	if err != nil {
		return nil, err
	}
	if err := checkAnswer(r, response); err != nil {
		_ = response.Body.Close() // err says more
		return nil, err
	}
	return response, nil
}

func (t *transport) CloseIdleConnections() { t.current.Load().CloseIdleConnections() }
