//go:build linux

package faults

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
)

const (
	clusterName = "torture"
	// validity extends a certificate to both sides of now, beyond any clock step.
	validity = 365 * 24 * time.Hour
)

// keys holds the files with which the nodes authenticate each other.
type keys struct {
	dir          string
	certificates bool   // else the nodes share a secret
	trusted      []byte // the current secret, or the authority's certificate
}

// keyStep changes the files of one node.
type keyStep func(*harness.Node) error

func (k *keys) path(n *harness.Node, suffix string) string {
	return filepath.Join(k.dir, n.Name+suffix)
}

func (k *keys) flags(n *harness.Node) []string {
	if k.certificates {
		return []string{"--node-tls-cert", k.path(n, ".crt"), "--node-tls-key", k.path(n, ".key"), "--node-tls-ca", k.path(n, ".ca")}
	}
	return []string{"--cluster-secret-file", k.path(n, ".secret")}
}

func (k *keys) write(suffix string, parts ...[]byte) keyStep {
	return func(n *harness.Node) error {
		path := k.path(n, suffix)
		return errors.Join(os.WriteFile(path+".new", slices.Concat(parts...), 0o600), os.Rename(path+".new", path))
	}
}

// rotation returns the three steps of docs/security.md that lead to a new secret or authority.
func (k *keys) rotation() ([]keyStep, error) {
	before := k.trusted
	if !k.certificates {
		k.trusted = []byte(rand.Text() + rand.Text() + "\n")
		return []keyStep{k.write(".secret", before, k.trusted), k.write(".secret", k.trusted, before), k.write(".secret", k.trusted)}, nil
	}
	from := time.Now().Add(-validity)
	authority, err := link.NewAuthority(clusterName, from, 2*validity)
	if err != nil {
		return nil, err
	}
	k.trusted = authority.CertPEM
	issue := func(n *harness.Node) error {
		pair, err := authority.Issue(clusterName, protocol.NodeID(n.Name), nil, from, 2*validity)
		return errors.Join(err, k.write(".crt", pair.CertPEM)(n), k.write(".key", pair.KeyPEM)(n))
	}
	return []keyStep{k.write(".ca", before, k.trusted), issue, k.write(".ca", k.trusted)}, nil
}

// rotateKeys restarts one node in each step, while only that node has the new file. In the last
// step it knows only the new key, so its return proves that the others have reloaded theirs.
func rotateKeys(f *fault) repair {
	f.event.Kind = "rotate-secret"
	if f.keys.certificates {
		f.event.Kind = "rotate-certificates"
	}
	steps, err := f.keys.rotation()
	f.must(err)
	restarted := anyone(f)[0]
	for _, step := range steps {
		f.must(step(restarted))
		f.restart(restarted)
		for _, n := range append(f.Cluster.Others(restarted), f.spare) {
			f.must(step(n))
		}
		f.sleep(calm / 2)
	}
	return done(true)
}
