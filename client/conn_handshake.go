package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/wire"
)

// Config says how to connect. Only Addr or Addrs is required.
type Config struct {
	Addr string // host:port
	// Addrs lists more brokers of the same cluster, as host:port. Dial tries Addr first and uses
	// the first broker that answers.
	Addrs       []string
	User        string // default guest
	Password    string // default guest, with the default user
	VirtualHost string // default /
	// Token, if set, returns an OAuth 2 token for each login, in place of Password. The
	// broker closes the connection when the token expires, and a reliable client then logs in again.
	Token func() (string, error)
	// Name is the connection_name that the broker's tools show; default program@host[pid]. Properties are
	// further client properties.
	Name       string
	Properties map[string]string
	// FrameMax is the largest frame asked for, in bytes; default 1 MiB.
	FrameMax uint32
	// Heartbeat is the interval asked for, in whole seconds; default 60 s,
	// negative for none. The broker may propose less.
	Heartbeat time.Duration
	// Timeout bounds connecting, and each request without a deadline of its
	// own; default 10 s.
	Timeout time.Duration
	// TLS, if set, secures the connection.
	TLS *tls.Config
	// Dial, if set, opens the connections, for example through a proxy. TLS runs on top of them.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// External logs in as the user named in the TLS client certificate. User and Password are
	// ignored.
	External bool
	// DeliverV1 skips the exchange of command versions, as older clients do. The broker then sends
	// version 1 of Deliver.
	DeliverV1 bool
	// MetadataUpdate, if set, is called when a stream becomes unavailable.
	MetadataUpdate func(stream string, code wire.ResponseCode)

	book      *addressBook      // shared by a Client's connections; may be nil
	shared    *sharedConns      // for the publishers of a relay; may be nil
	usesBook  bool              // Dial adds the book's addresses; see Client.Config
	clusterAt map[string]string // the cluster id that each learned address must have
}

func (c Config) withDefaults() Config {
	if c.User == "" {
		c.User = "guest"
		c.Password = "guest"
	}
	c.VirtualHost = cmp.Or(c.VirtualHost, "/")
	c.FrameMax = cmp.Or(c.FrameMax, wire.FrameMaxDefault)
	c.Heartbeat = cmp.Or(c.Heartbeat, time.Minute)
	c.Timeout = cmp.Or(c.Timeout, 10*time.Second)
	return c
}

// Server is what the broker reported during the handshake.
type Server struct {
	Properties map[string]string
	// AdvertisedAddr is host:port as Metadata gives it for this broker.
	AdvertisedAddr string
	FrameMax       uint32 // 0 = no limit
	Heartbeat      time.Duration
	// Versions are the command versions that the broker accepts. It is nil with DeliverV1, and for
	// RabbitMQ before 3.11.
	Versions []wire.CommandVersion
}

// dialRaw connects as the config says, TLS included.
func dialRaw(ctx context.Context, cfg Config) (*Raw, error) {
	dial := cfg.Dial
	if dial == nil {
		dial = dialContext
	}
	plain, err := dial(ctx, "tcp", cfg.Addr)
	if err != nil {
		return nil, err
	}
	if cfg.TLS == nil {
		return NewRaw(plain), nil
	}
	settings := cfg.TLS.Clone()
	if settings.ServerName == "" {
		settings.ServerName, _, _ = net.SplitHostPort(cfg.Addr)
	}
	conn := tls.Client(plain, settings)
	if err := conn.HandshakeContext(ctx); err != nil {
		plain.Close()
		return nil, err
	}
	return NewRaw(conn), nil
}

// Handshake takes a fresh connection to the point where every command is
// allowed. It uses correlation ids 1 to 5.
func (r *Raw) Handshake(cfg Config) (Server, error) {
	cfg = cfg.withDefaults()
	var s Server
	if err := checkNames(cfg.VirtualHost, cfg.Name); err != nil {
		return s, err
	}
	return s, r.shakeHands(cfg, &s, r.introduce, r.authenticate, r.tuneAndOpen, r.exchangeVersions)
}

// shakeHands runs the given steps of the handshake.
func (r *Raw) shakeHands(cfg Config, s *Server, steps ...func(Config, *Server) error) error {
	for _, step := range steps {
		if err := step(cfg, s); err != nil {
			return fmt.Errorf("connect to %s: %w", cfg.Addr, err)
		}
	}
	return nil
}

// introduceExtended asks for Millrace's additions too, which a Conn knows how to read.
func (r *Raw) introduceExtended(cfg Config, s *Server) error {
	properties := map[string]string{wire.PropertyExtensions: "true", wire.PropertyAlarms: "true"}
	maps.Copy(properties, cfg.Properties)
	cfg.Properties = properties
	cfg.Name = cmp.Or(cfg.Name, processName())
	return r.introduce(cfg, s)
}

// processName is the default name of a connection.
var processName = sync.OnceValue(func() string {
	program, _ := os.Executable() // a part that is unknown stays empty
	host, _ := os.Hostname()
	_, program = filepath.Split(program)
	name := fmt.Sprintf("%s@%s[%d]", program, host, os.Getpid())
	return strings.ReplaceAll(name, "-locator", "_locator") // brokers treat a library's locator connection differently
})

func (r *Raw) introduce(cfg Config, s *Server) error {
	properties := map[string]string{"product": "Millrace client", "platform": "Go"}
	if cfg.Name != "" {
		properties["connection_name"] = cfg.Name
	}
	maps.Copy(properties, cfg.Properties)
	answer, err := r.Request(&wire.PeerProperties{Correlation: 1, Properties: wire.PropertiesFrom(properties)})
	if err != nil {
		return err
	}
	peer := answer.(*wire.PeerPropertiesResponse)
	s.Properties = peer.Properties.Map()
	return check(wire.KeyPeerProperties, peer.Code)
}

func (r *Raw) authenticate(cfg Config, _ *Server) error {
	mechanism := "PLAIN"
	data := []byte("\x00" + cfg.User + "\x00" + cfg.Password)
	if cfg.External {
		mechanism = "EXTERNAL"
		data = nil
	} else if cfg.Token != nil {
		token, err := cfg.Token()
		if err != nil {
			return fmt.Errorf("get a token: %w", err)
		}
		data = []byte("\x00" + cfg.User + "\x00" + token)
	}
	answer, err := r.Request(&wire.SaslHandshake{Correlation: 2})
	if err != nil {
		return err
	}
	offer := answer.(*wire.SaslHandshakeResponse)
	if err := check(wire.KeySaslHandshake, offer.Code); err != nil {
		return err
	}
	if !slices.Contains(offer.Mechanisms.Slice(), mechanism) {
		return &CodeError{Command: wire.KeySaslHandshake, Code: wire.CodeSaslMechanismNotSupported}
	}
	answer, err = r.Request(&wire.SaslAuthenticate{Correlation: 3, Mechanism: mechanism, Data: data})
	if err != nil {
		return err
	}
	return check(wire.KeySaslAuthenticate, answer.(*wire.Response).Code)
}

func (r *Raw) tuneAndOpen(cfg Config, s *Server) error {
	proposal, err := r.await(wire.KeyTune)
	if err != nil {
		return err
	}
	tune := proposal.(*wire.Tune)
	seconds := uint32((max(0, cfg.Heartbeat) + time.Second - 1) / time.Second)
	tune.FrameMax = negotiateFrameMax(tune.FrameMax, cfg.FrameMax)
	if seconds == 0 || tune.Heartbeat == 0 {
		tune.Heartbeat = seconds
	}
	tune.Heartbeat = min(tune.Heartbeat, seconds)
	s.FrameMax = tune.FrameMax
	s.Heartbeat = time.Duration(tune.Heartbeat) * time.Second
	if err := r.Send(tune); err != nil {
		return err
	}
	answer, err := r.Request(&wire.Open{Correlation: 4, VirtualHost: cfg.VirtualHost})
	if err != nil {
		return err
	}
	open := answer.(*wire.OpenResponse)
	if err := check(wire.KeyOpen, open.Code); err != nil {
		return err
	}
	host, _ := open.Properties.Get("advertised_host")
	port, _ := open.Properties.Get("advertised_port")
	s.AdvertisedAddr = net.JoinHostPort(host, port)
	return nil
}

// negotiateFrameMax returns the smaller limit, as the public clients do. 0 means no limit.
func negotiateFrameMax(theirs, ours uint32) uint32 {
	if theirs == 0 || ours == 0 {
		return max(theirs, ours)
	}
	return min(theirs, ours)
}

// predatesCommandVersions reports whether the broker is a RabbitMQ before 3.11, which closes the
// connection when it is asked for its command versions. Streams came with 3.9.
func (s *Server) predatesCommandVersions() bool {
	version := s.Properties["version"]
	return s.Properties["product"] == "RabbitMQ" && (strings.HasPrefix(version, "3.9.") || strings.HasPrefix(version, "3.10."))
}

func (r *Raw) exchangeVersions(cfg Config, s *Server) error {
	if cfg.DeliverV1 || s.predatesCommandVersions() {
		return nil
	}
	answer, err := r.Request(&wire.ExchangeCommandVersions{Correlation: 5, Versions: wire.CommandVersionsOf(
		wire.CommandVersion{Key: wire.KeyDeliver, Min: 1, Max: 2})})
	if err != nil {
		return err
	}
	versions := answer.(*wire.ExchangeCommandVersionsResponse)
	s.Versions = versions.Versions.Slice()
	return check(wire.KeyExchangeCommandVersions, versions.Code)
}
