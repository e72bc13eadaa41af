// Package config defines the settings of a node, and reads them from flags, the environment and a
// file.
//
// The table in settings.go declares each setting once, by its key in the TOML file. The flag
// and the environment variable derive from the key: stream.addr is --stream-addr and
// MILLRACE_STREAM__ADDR. A flag overrides the environment, which overrides the file, which
// overrides the default. An unknown key is an error.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/tracking"
)

// Config is what a node is started with. The zero value is not useful; begin
// with Server or Dev, the two sets of defaults.
type Config struct {
	DataDir        string
	StreamAddr     string
	StreamTLSAddr  string // not served without TLSCert
	HTTPAddr       string
	HTTPTLSAddr    string // empty: not served
	ManagementAddr string // empty: not served
	// HTTPHosts are further host names that the HTTP ports accept.
	HTTPHosts   []string
	HTTPMetrics string // MetricsOpen or MetricsLogin
	HTTPConsole string // ConsoleFull or ConsoleReadOnly
	// HTTPConnections bounds the connections of all HTTP ports together.
	HTTPConnections int
	NodeAddr        string
	NodeAdvertised  string // empty: NodeAddr, with the port that it got
	GossipAddr      string // empty: NodeAddr's host, and port 7946
	NodeName        string // empty: the data directory's, else the host's
	NodeRack        string // empty: the node shares a rack with no other
	AdvertisedHost  string // empty: the stream address's host, else the host's name
	AdvertisedPort  int    // 0: the port that the stream listener got
	// AdvertisedTLSHost and AdvertisedTLSPort are the same for clients over TLS;
	// empty: AdvertisedHost and the port of the TLS listener.
	AdvertisedTLSHost string
	AdvertisedTLSPort int
	LogFormat         string // text or json
	LogLevel          string
	// PublisherDuplicate decides between two sessions of one reference.
	PublisherDuplicate string
	// Broker holds the limits and timeouts of the stream port.
	Broker broker.Config
	// Tracking is how stored offsets and publishers' sequences are kept.
	Tracking Tracking
	// RetentionInterval is the period of the retention check.
	RetentionInterval time.Duration
	// UndeleteWindow is how long deleted streams are kept.
	UndeleteWindow time.Duration
	// ScrubPeriod is the time within which every byte on disk is read once.
	ScrubPeriod time.Duration
	// MemoryLimit is what the process may use, in bytes; 0: what the system says.
	MemoryLimit int64
	// Disk sets how much disk space must stay free.
	Disk plan.DiskRule
	// DiskStallAfter is how long a write or sync may take before the disk counts as stalled; 0: for ever.
	DiskStallAfter time.Duration
	// Join, BootstrapExpect and SecretFile are about clusters.
	Join            []string
	BootstrapExpect int
	SecretFile      string
	// AdminUser and AdminPasswordFile give a new cluster its first administrator, in place
	// of guest. An empty AdminUser means admin.
	AdminUser, AdminPasswordFile string
	// LeadersBalance is "on" or "off".
	LeadersBalance      string
	LeadersBalanceDelay time.Duration
	Stop                Stop
	// ReplicasReplaceAfter is 0 if the replicas of a dead node are never replaced.
	ReplicasReplaceAfter time.Duration
	// NodeCert and NodeKey are the files that identify this node to other nodes. NodeCA
	// holds the authorities that verify theirs.
	NodeCert, NodeKey, NodeCA string
	// TLSCert and TLSKey are the files for clients and operators. TLSClientCA holds the
	// authorities that verify client certificates. TLSVerify selects whether clients need
	// one.
	TLSCert, TLSKey, TLSClientCA, TLSVerify string
	// Dev lets guest/guest in on loopback and listens nowhere else.
	Dev bool
}

// Stop bounds the steps that a node takes before it stops. Zero skips a step.
type Stop struct {
	QuorumTimeout time.Duration // waiting until the other nodes can do without it
	DrainTimeout  time.Duration // handing its leaders over
}

// Tracking holds the settings for stored offsets and publishers' sequences.
type Tracking struct {
	// IntervalMin, IntervalMax and IntervalLongest pace the writing of stored
	// offsets; ShareSpan is the time over which their share is measured.
	IntervalMin, IntervalMax, IntervalLongest, ShareSpan time.Duration
	ControlRollBytes                                     int64
	// StoredOffsets and Publishers cap each stream's state.
	StoredOffsets, Publishers int
	// Grace is how long a stored offset is kept after retention has passed it.
	Grace time.Duration
}

// Pacing converts the settings for tracking.Pacer, which counts in milliseconds.
func (t Tracking) Pacing() tracking.Pacing {
	return tracking.Pacing{
		IntervalMin: t.IntervalMin.Milliseconds(), IntervalMax: t.IntervalMax.Milliseconds(),
		IntervalLongest: t.IntervalLongest.Milliseconds(), ShareSpan: t.ShareSpan.Milliseconds(),
	}
}

func (t Tracking) validate(bad func(key, format string, args ...any)) {
	if err := t.Pacing().Validate(); err != nil {
		bad("tracking.interval_*", "%v", err)
	}
	if t.ControlRollBytes < 1 {
		bad("tracking.control_roll_bytes", "%d is below 1", t.ControlRollBytes)
	}
	if t.StoredOffsets < 1 || t.Publishers < 1 {
		bad("tracking.stored_offsets, tracking.publishers", "%d and %d must be 1 at least", t.StoredOffsets, t.Publishers)
	}
}

// Server returns the defaults of `millrace server`. Clients may connect from anywhere, and
// operators from this machine only.
func Server() Config {
	var c Config
	c.DataDir = "./millrace-data"
	c.StreamAddr = ":5552"
	c.StreamTLSAddr = ":5551"
	c.HTTPAddr = "localhost:7080"
	c.HTTPMetrics = MetricsOpen
	c.HTTPConsole = ConsoleFull
	c.HTTPConnections = 1000
	c.NodeAddr = "localhost:7081"
	c.LogLevel, c.LogFormat = "info", "text"
	c.PublisherDuplicate = "takeover"
	c.RetentionInterval = 10 * time.Second
	c.UndeleteWindow = 24 * time.Hour
	c.DiskStallAfter = 3 * time.Second
	c.ScrubPeriod = segstore.ScrubPeriodDefault
	c.Disk = plan.DiskRule{FreeMin: 2 << 30, FreeMinPercent: 5, LowPercent: 125, FloorPercent: 25}
	c.BootstrapExpect = 1
	c.LeadersBalance, c.LeadersBalanceDelay = "on", time.Minute
	c.ReplicasReplaceAfter = 30 * time.Minute
	c.Tracking = Tracking{
		IntervalMin: 250 * time.Millisecond, IntervalMax: 5 * time.Second, IntervalLongest: time.Minute, ShareSpan: 10 * time.Minute,
		ControlRollBytes: segstore.ControlBytesDefault,
		StoredOffsets:    tracking.OffsetsMaxDefault, Publishers: tracking.PublishersMaxDefault, Grace: tracking.GraceDefault * time.Millisecond,
	}
	c.Broker = broker.Defaults()
	c.Broker.AdvertisedHost, c.Broker.AdvertisedPort = "", 0 // set once the ports are known
	return c
}

// Dev is the default of `millrace dev`: one node on loopback that needs no
// file, flag or network.
func Dev() Config {
	c := Server()
	c.Dev = true
	c.StreamAddr = "localhost:5552"
	c.StreamTLSAddr = "localhost:5551"
	c.ManagementAddr = "localhost:15672"
	// A developer's full laptop should not stop the first message.
	c.Disk.FreeMin, c.Disk.FreeMinPercent = 256<<20, 0
	c.AdvertisedHost = "localhost"
	c.NodeName = "dev"
	c.LogLevel = "warn"
	return c
}

var duplicatePolicies = []string{"takeover", "refuse", "share"}

// memoryMin is what a node with some streams and clients needs.
const memoryMin = 128 << 20

// httpConnectionsMin is enough for two browsers and health checks.
const httpConnectionsMin = 16

// nodesMax bounds the nodes of a cluster.
const nodesMax = 255

// mayBeEmpty are the addresses that need not be served.
var mayBeEmpty = []string{"management.addr", "gossip.addr", "stream.tls.addr", "http.tls.addr"}

var logLevels = []string{"trace", "debug", "info", "warn", "error", "off"}

// LogJSON is the value of log.format that selects JSON.
const LogJSON = "json"

var logFormats = []string{"text", LogJSON}

// Validate returns every problem at once, each naming its key.
func (c Config) Validate() error {
	var all []error
	bad := func(key, format string, args ...any) {
		all = append(all, fmt.Errorf("%s: %s", key, fmt.Sprintf(format, args...)))
	}
	if c.DataDir == "" {
		bad("data.dir", "must name a folder")
	}
	for _, l := range []struct{ key, addr string }{
		{"stream.addr", c.StreamAddr}, {"http.addr", c.HTTPAddr}, {"management.addr", c.ManagementAddr},
		{"node.addr", c.NodeAddr}, {"gossip.addr", c.GossipAddr}, {"stream.tls.addr", c.StreamTLSAddr}, {"http.tls.addr", c.HTTPTLSAddr},
	} {
		if problem := addressProblem(l.addr, slices.Contains(mayBeEmpty, l.key)); problem != "" {
			bad(l.key, "%q %s", l.addr, problem)
		}
	}
	if problem := addressProblem(c.NodeAdvertised, true); problem != "" || strings.HasSuffix(c.NodeAdvertised, ":0") {
		bad("node.advertised", "%q %s", c.NodeAdvertised, cmp.Or(problem, "has no port"))
	}
	if c.AdvertisedPort < 0 || c.AdvertisedPort > 65535 {
		bad("advertised.port", "%d is not a port (0 to 65535; 0 = the port that is listened on)", c.AdvertisedPort)
	}
	if c.AdvertisedTLSPort < 0 || c.AdvertisedTLSPort > 65535 {
		bad("advertised.tls_port", "%d is not a port (0 to 65535; 0 = the port that is listened on)", c.AdvertisedTLSPort)
	}
	if strings.ContainsAny(c.NodeName, "/\\\x00 ") || len(c.NodeName) > 255 {
		bad("node.name", "%q: at most 255 bytes, without blanks and slashes", c.NodeName)
	}
	if !slices.Contains(logFormats, c.LogFormat) {
		bad("log.format", "%q is none of %s", c.LogFormat, strings.Join(logFormats, ", "))
	}
	if !slices.Contains(logLevels, c.LogLevel) {
		bad("log.level", "%q is none of %s", c.LogLevel, strings.Join(logLevels, ", "))
	}
	if !slices.Contains(duplicatePolicies, c.PublisherDuplicate) {
		bad("publisher.duplicate", "%q is none of %s", c.PublisherDuplicate, strings.Join(duplicatePolicies, ", "))
	}
	c.Tracking.validate(bad)
	c.validateNumbers(bad)
	c.validatePlacement(bad)
	c.validatePlaceholders(bad)
	if c.HTTPConnections < httpConnectionsMin {
		bad("http.connections", "%d are too few: %d at least, so that health checks always get in", c.HTTPConnections, httpConnectionsMin)
	}
	if c.MemoryLimit != 0 && c.MemoryLimit < memoryMin {
		bad("memory.limit", "%d bytes are too few for a node: 0, for what the system says, or %d at least", c.MemoryLimit, int64(memoryMin))
	}
	if c.Disk.FreeMin < 0 {
		bad("disk.free_min", "%d bytes: 0, for no limit, or more", c.Disk.FreeMin)
	}
	for _, p := range []struct {
		key           string
		percent, most int
	}{
		{"disk.free_min_percent", c.Disk.FreeMinPercent, 90}, {"disk.low_water_percent", c.Disk.LowPercent, 1000}, {"disk.floor_percent", c.Disk.FloorPercent, 100},
	} {
		if p.percent < 0 || p.percent > p.most {
			bad(p.key, "%d is not from 0 to %d", p.percent, p.most)
		}
	}
	if c.HTTPMetrics != MetricsOpen && c.HTTPMetrics != MetricsLogin {
		bad("http.metrics", "%q is neither %s nor %s", c.HTTPMetrics, MetricsOpen, MetricsLogin)
	}
	if c.HTTPConsole != ConsoleFull && c.HTTPConsole != ConsoleReadOnly {
		bad("http.console", "%q is neither %s nor %s", c.HTTPConsole, ConsoleFull, ConsoleReadOnly)
	}
	for _, host := range c.HTTPHosts {
		if host == "" || strings.ContainsAny(host, ":/*@ ") {
			bad("http.hosts", "%q is not a bare host name, such as broker.example.com", host)
		}
	}
	for _, addr := range c.Join {
		if problem := addressProblem(addr, false); problem != "" {
			bad("join", "%q %s", addr, problem)
		}
	}
	if c.BootstrapExpect < 1 || c.BootstrapExpect > nodesMax {
		bad("bootstrap.expect", "%d is not a number of nodes from 1 to %d", c.BootstrapExpect, nodesMax)
	}
	if !c.Clustered() && (len(c.Join) > 0 || c.BootstrapExpect > 1) {
		bad("cluster.secret_file", "nodes that join or start a cluster together need it, or node.tls.cert, to know each other")
	}
	if c.BootstrapExpect > 1 && len(c.Join) == 0 {
		bad("join", "%d nodes that start a cluster together find each other by it; give each the node.addr of the others", c.BootstrapExpect)
	}
	if given := c.NodeCert != ""; given != (c.NodeKey != "") || given != (c.NodeCA != "") {
		bad("node.tls.cert", "node.tls.cert, node.tls.key and node.tls.ca must be set together")
	}
	c.validateTLS(bad)
	c.validateAdmin(bad)
	return errors.Join(append(all, c.Broker.Validate())...)
}

func (c Config) validateAdmin(bad func(key, format string, args ...any)) {
	switch name := c.AdminUser; {
	case name != "" && c.AdminPasswordFile == "":
		bad("bootstrap.admin_user", "it needs bootstrap.admin_password_file")
	case len(name) > 255 || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) || strings.Contains(name, ":"):
		bad("bootstrap.admin_user", "%q must be at most 255 bytes of UTF-8 without colons and control characters", name)
	}
}

func (c Config) validatePlacement(bad func(key, format string, args ...any)) {
	if len(c.NodeRack) > 255 || !utf8.ValidString(c.NodeRack) || strings.ContainsFunc(c.NodeRack, unicode.IsControl) {
		bad("node.rack", "%q must be at most 255 bytes of UTF-8 without control characters", c.NodeRack)
	}
	if !slices.Contains(choices["leaders.balance"], c.LeadersBalance) {
		bad("leaders.balance", "%q is neither on nor off", c.LeadersBalance)
	}
}

// BalanceDelay returns the delay of automatic balancing, or 0 if it is turned off.
func (c Config) BalanceDelay() time.Duration {
	if c.LeadersBalance != "on" {
		return 0
	}
	return c.LeadersBalanceDelay
}

// validateNumbers checks the ranges of numbers and durations. Under stream, 0 selects the
// default, because settings files of 0.1 contain such zeros. The heartbeat is the exception.
func (c Config) validateNumbers(bad func(key, format string, args ...any)) {
	for _, s := range settings {
		switch field := s.value(&c).(type) {
		case *time.Duration:
			r := timeRanges[s.key]
			least, _ := usertext.Duration(r.least)
			most, _ := usertext.Duration(r.most)
			switch none := s.key == "stream.heartbeat"; {
			case none && *field < 0 || *field >= least && *field <= most:
			case !none && *field == 0 && strings.HasPrefix(s.key, "stream."):
			case *field == 0 && strings.HasPrefix(s.key, "stop."): // skips the step
			case *field == 0 && slices.Contains(offAtZero, s.key):
			case none, slices.Contains(offAtZero, s.key):
				bad(s.key, "%s is not from %s to %s; 0 = none", *field, r.least, r.most)
			default:
				bad(s.key, "%s is not from %s to %s", *field, r.least, r.most)
			}
		}
	}
}

// The values of http.metrics.
const (
	MetricsOpen  = "open"
	MetricsLogin = "login"
)

// Values of http.console.
const (
	ConsoleFull     = "full"
	ConsoleReadOnly = "read-only"
)

// The values of tls.verify.
const (
	VerifyNone     = "none"
	VerifyOptional = "optional"
	VerifyRequired = "required"
)

var verifications = []string{VerifyNone, VerifyOptional, VerifyRequired}

// Verify returns TLSVerify or its default: client certificates are optional if TLSClientCA
// is set.
func (c Config) Verify() string {
	switch {
	case c.TLSVerify != "":
		return c.TLSVerify
	case c.TLSClientCA != "":
		return VerifyOptional
	}
	return VerifyNone
}

func (c Config) validateTLS(bad func(key, format string, args ...any)) {
	if (c.TLSCert != "") != (c.TLSKey != "") {
		bad("tls.cert", "tls.cert and tls.key must be set together")
	}
	if c.TLSCert == "" && (c.TLSClientCA != "" || c.TLSVerify != "" || c.HTTPTLSAddr != "") {
		bad("tls.cert", "tls.client_ca, tls.verify and http.tls.addr need it; millrace cert server makes one")
	}
	if v := c.Verify(); !slices.Contains(verifications, v) {
		bad("tls.verify", "%q is none of %s", v, strings.Join(verifications, ", "))
	} else if (v != VerifyNone) != (c.TLSClientCA != "") {
		bad("tls.verify", "%s and tls.client_ca %q do not go together: certificates are verified by those authorities", v, c.TLSClientCA)
	}
}

// Clustered reports whether the node talks to other nodes. That needs a secret or a
// certificate.
func (c Config) Clustered() bool { return c.NodeCert != "" || c.SecretFile != "" }

func addressProblem(addr string, emptyOff bool) string {
	if addr == "" {
		if emptyOff {
			return ""
		}
		return "is not a host:port"
	}
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "is not a host:port, such as localhost:5552 or :5552"
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return "has no port from 0 to 65535 (0 = any free one)"
	}
	return ""
}

// offAtZero are the times whose feature is switched off by 0.
var offAtZero = []string{"replicas.replace_after", "disk.stall_after"}
