package node

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/fsnotify/fsnotify"
	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/replication/link"
)

// certificates holds the certificate for clients and operators, and the authorities that
// verify client certificates.
type certificates struct {
	cert, key, clientCA string // paths; clientCA may be empty
	verify              string
	log                 hclog.Logger

	mu     sync.Mutex // guards the fields below
	digest [sha256.Size]byte
	now    *keyMaterial
	fault  error // why the newest files were rejected
}

// keyMaterial is the parsed content of the files.
type keyMaterial struct {
	streams, operators *tls.Config
	leaf               *x509.Certificate
	authorities        []*x509.Certificate // of leaf, and of the clients
}

const (
	// pollEvery is the interval for checking the files, because some file systems send no
	// events.
	pollEvery = 30 * time.Second
	// reloadDelay lets a rotation finish, since it changes several files.
	reloadDelay = 200 * time.Millisecond
)

// loadCertificates loads the configured files. It returns nil if tls.cert is not set.
func loadCertificates(c config.Config, log hclog.Logger) (*certificates, error) {
	if c.TLSCert == "" {
		return nil, nil
	}
	t := &certificates{cert: c.TLSCert, key: c.TLSKey, clientCA: c.TLSClientCA, verify: c.Verify(), log: log}
	if err := t.refresh(); err != nil {
		return nil, err
	}
	return t, nil
}

// refresh loads the files if they have changed.
func (t *certificates) refresh() error {
	texts, sum, err := t.files()
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil && t.now != nil && sum == t.digest {
		t.fault = nil // the files match the loaded ones again
		return nil
	}
	var next *keyMaterial
	if err == nil {
		next, err = t.parse(texts)
	}
	t.fault = err
	if err != nil {
		return err
	}
	t.digest = sum
	t.now = next
	return nil
}

// files reads the certificate, the key and the authorities, and returns their digest.
func (t *certificates) files() (texts [3][]byte, sum [sha256.Size]byte, err error) {
	h := sha256.New()
	for i, f := range []struct{ key, path string }{{"tls.cert", t.cert}, {"tls.key", t.key}, {"tls.client_ca", t.clientCA}} {
		if f.path == "" {
			continue
		}
		if texts[i], err = usertext.ReadPEM(f.path); err != nil {
			return texts, sum, fmt.Errorf("%s: %w", f.key, err)
		}
		each := sha256.Sum256(texts[i])
		h.Write(each[:])
	}
	h.Sum(sum[:0])
	return texts, sum, nil
}

func (t *certificates) parse(texts [3][]byte) (*keyMaterial, error) {
	pair, err := tls.X509KeyPair(texts[0], texts[1])
	if err != nil {
		return nil, fmt.Errorf("tls.cert %s with tls.key %s: %w", t.cert, t.key, usertext.ExplainKey(texts[1], err))
	}
	base := &tls.Config{
		MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair},
		// Without session tickets, every connection must present a valid certificate.
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}
	m := &keyMaterial{streams: base, operators: base.Clone(), leaf: pair.Leaf, authorities: chainOf(texts[0], texts[2])}
	m.operators.NextProtos = []string{"http/1.1"}
	if t.clientCA == "" {
		return m, nil
	}
	if base.ClientCAs, err = link.ParseAuthorities(texts[2]); err != nil {
		return nil, fmt.Errorf("tls.client_ca %s: %w", t.clientCA, err)
	}
	base.ClientAuth = clientAuths[t.verify]
	if t.verify != config.VerifyNone {
		ofClients, _ := link.ParseCertificates(texts[2]) // parsed above
		m.authorities = append(m.authorities, ofClients...)
	}
	return m, nil
}

var clientAuths = map[string]tls.ClientAuthType{
	config.VerifyNone: tls.NoClientCert, config.VerifyOptional: tls.VerifyClientCertIfGiven, config.VerifyRequired: tls.RequireAndVerifyClientCert,
}

func (t *certificates) current() *keyMaterial {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.now
}

// ForStreams returns the TLS settings of the stream port. Each new connection gets the
// current certificate.
func (t *certificates) ForStreams() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return t.current().streams, nil
	}}
}

// WrapHTTP adds TLS to HTTP listeners.
func (t *certificates) WrapHTTP(listeners []net.Listener) []net.Listener {
	var secured []net.Listener
	for _, l := range listeners {
		secured = append(secured, tls.NewListener(l, &tls.Config{
			MinVersion: tls.VersionTLS12, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
				return t.current().operators, nil
			},
		}))
	}
	return secured
}

// Watch reloads changed files until ctx ends. It watches folders, because a rotation
// replaces a file or a symbolic link.
func (t *certificates) Watch(ctx context.Context) {
	var events <-chan fsnotify.Event // nil without a watcher
	var failures <-chan error
	watcher, err := fsnotify.NewWatcher()
	if err != nil {
		t.log.Warn("can't watch the certificate files; polling them instead", "every", pollEvery.String(), "error", err)
	} else {
		defer watcher.Close()
		events = watcher.Events
		failures = watcher.Errors
		for _, folder := range t.folders() {
			if err := watcher.Add(folder); err != nil {
				t.log.Warn("can't watch a certificate's folder; polling it instead", "folder", folder, "every", pollEvery.String(), "error", err)
			}
		}
	}
	t.reload() // the files may have changed before the watch began
	timer := time.NewTimer(pollEvery)
	defer timer.Stop()
	soon := false // a busy folder must not postpone the reload forever
	for {
		select {
		case <-ctx.Done():
			return
		case <-events:
			if !soon {
				soon = true
				timer.Reset(reloadDelay)
			}
		case err := <-failures: // the next poll makes up for lost events
			t.log.Debug("watch the certificates' folders", "error", err)
		case <-timer.C:
			t.reload()
			soon = false
			timer.Reset(pollEvery)
		}
	}
}

func (t *certificates) folders() []string {
	var folders []string
	for _, path := range []string{t.cert, t.key, t.clientCA} {
		if path != "" {
			folders = append(folders, filepath.Dir(path))
		}
	}
	slices.Sort(folders)
	return slices.Compact(folders)
}

// reload loads changed files and logs each outcome once.
func (t *certificates) reload() {
	before := t.current()
	was := t.status().Error
	err := t.refresh()
	switch now := t.current(); {
	case err != nil && err.Error() != was:
		t.log.Warn("the certificate for clients has changed and can't be loaded; the previous one stays in use",
			"error", err, "ends", before.leaf.NotAfter.UTC().Format(time.RFC3339))
	case err == nil && now != before:
		t.log.Info("the certificate for clients has changed", "subject", now.leaf.Subject.String(), "ends", now.leaf.NotAfter.UTC().Format(time.RFC3339))
	}
}

func (t *certificates) status() admin.Certificate {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := admin.DescribeCertificate("clients", t.now.leaf, t.now.authorities)
	c.Error = admin.ErrorText(t.fault)
	return c
}
