package node

import (
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/node/config"
)

func TestCheckFiles_comparesTheCertificateWithTheCluster(t *testing.T) {
	r := newRotating(t)
	id := identity.Identity{Format: 1, Node: "n1", Disk: "d", Cluster: "ours"}
	if err := id.Write(r.dir); err != nil {
		t.Fatal(err)
	}
	for certified, want := range map[string]error{"ours": nil, "prod": cluster.ErrOtherCluster} {
		pair, err := r.authority.Issue(certified, "n1", nil, time.Now(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		r.write("n1.crt", pair.CertPEM)
		r.write("n1.key", pair.KeyPEM)
		r.write("ca.crt", r.authority.CertPEM)
		c := config.Config{DataDir: r.dir, NodeCert: filepath.Join(r.dir, "n1.crt"), NodeKey: filepath.Join(r.dir, "n1.key"), NodeCA: filepath.Join(r.dir, "ca.crt")}
		if err := checkKeys(c); !errors.Is(err, want) {
			t.Errorf("a certificate of %s: %v", certified, err)
		}
	}
}

func TestRemoteTLSHost(t *testing.T) {
	hostName, _ := os.Hostname()
	local := []ReservedPort{&reservedPort{addr: &net.TCPAddr{IP: net.IPv6loopback}}}
	open := []ReservedPort{&reservedPort{addr: &net.TCPAddr{IP: net.IPv6zero}}}
	for name, row := range map[string]struct {
		ports           portSet
		certified, want string
	}{
		"the plain port is closed":    {portSet{Stream: local, StreamTLS: open}, hostName, hostName},
		"a certificate for local use": {portSet{Stream: local, StreamTLS: open}, "other.example", ""},
		"both ports are local":        {portSet{Stream: local, StreamTLS: local}, hostName, ""},
	} {
		if got := row.ports.remoteTLSHost(":5551", &x509.Certificate{DNSNames: []string{row.certified}}); got != row.want {
			t.Errorf("%s: %q, want %q", name, got, row.want)
		}
	}
}
