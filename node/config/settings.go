package config

import (
	"slices"
	"strings"
)

// A setting is one key of the configuration.
type setting struct {
	key   string
	usage string
	// server is set if the setting applies to `server` only, not to `dev`.
	server bool
	value  func(*Config) any // a pointer to its field
}

// settings is the one place where a key is declared, in the order of the help
// texts and of the reference.
var settings = []setting{
	{"data.dir", "folder that holds everything this node keeps", false, func(c *Config) any { return &c.DataDir }},
	{"stream.addr", "where clients of the stream protocol connect", false, func(c *Config) any { return &c.StreamAddr }},
	{"stream.tls.addr", "where stream clients connect over TLS, if tls.cert is set; empty = off", false, func(c *Config) any { return &c.StreamTLSAddr }},
	{"tls.cert", "file with the certificate for clients and operators (millrace cert server); reloaded when it changes", false, func(c *Config) any { return &c.TLSCert }},
	{"tls.key", "file with the private key for tls.cert", false, func(c *Config) any { return &c.TLSKey }},
	{"tls.client_ca", "file with the authorities that stream clients' certificates come from", false, func(c *Config) any { return &c.TLSClientCA }},
	{"tls.verify", "whether stream clients need a certificate: none, optional or required (default: optional with tls.client_ca)", false, func(c *Config) any { return &c.TLSVerify }},
	{"tls.login_from", "certificate field that holds the user name for EXTERNAL logins: common_name, distinguished_name (as in RabbitMQ: O=client,CN=vm) or subject_alternative_name", false, func(c *Config) any { return &c.Broker.CertificateLogin }},
	{"http.addr", "address of the console, the HTTP API and the metrics", false, func(c *Config) any { return &c.HTTPAddr }},
	{"http.tls.addr", "address of the console, the HTTP API and the metrics over TLS; empty = off", false, func(c *Config) any { return &c.HTTPTLSAddr }},
	{"http.hosts", "further host names that the console and both HTTP APIs accept; the node's own names, IP addresses and localhost always work", false, func(c *Config) any { return &c.HTTPHosts }},
	{"http.metrics", "who may read /metrics and /metrics/streams: open = everybody; login = users with the tag monitoring, while other tagged users see the streams of their own virtual hosts", false, func(c *Config) any { return &c.HTTPMetrics }},
	{"http.console", "full, or read-only: the web console then changes nothing, while commands and the HTTP APIs still do", false, func(c *Config) any { return &c.HTTPConsole }},
	{"http.connections", "limit on connections to all HTTP ports; at the limit the node closes the one that has kept it waiting longest; one address may use half", true, func(c *Config) any { return &c.HTTPConnections }},
	{"management.addr", "address of the RabbitMQ-compatible management API; empty = off", false, func(c *Config) any { return &c.ManagementAddr }},
	{"node.addr", "where other nodes connect", false, func(c *Config) any { return &c.NodeAddr }},
	{"node.advertised", "host:port at which other nodes reach node.addr, if that differs", true, func(c *Config) any { return &c.NodeAdvertised }},
	{"gossip.addr", "address for gossip, by which nodes detect each other's failures", false, func(c *Config) any { return &c.GossipAddr }},
	{"node.name", "this node's name; kept for the data directory's life", false, func(c *Config) any { return &c.NodeName }},
	{"node.rack", "this node's rack or availability zone; a stream's replicas go to different ones where possible", true, func(c *Config) any { return &c.NodeRack }},
	{"advertised.host", "host that clients are told to connect to; {{.NodeName}} stands for node.name", false, func(c *Config) any { return &c.AdvertisedHost }},
	{"advertised.port", "port that clients are told to connect to; 0 = the one listened on", false, func(c *Config) any { return &c.AdvertisedPort }},
	{"advertised.tls_host", "host that TLS clients are told to connect to (default: advertised.host)", false, func(c *Config) any { return &c.AdvertisedTLSHost }},
	{"advertised.tls_port", "port that TLS clients are told to connect to; 0 = the one listened on", false, func(c *Config) any { return &c.AdvertisedTLSPort }},
	{"log.level", "trace, debug, info, warn, error or off", false, func(c *Config) any { return &c.LogLevel }},
	{"log.format", "text, or json for one object per line", false, func(c *Config) any { return &c.LogFormat }},
	{"stream.frame_max", "largest frame accepted after Open, in bytes", true, func(c *Config) any { return &c.Broker.FrameMax }},
	{"stream.initial_frame_max", "largest frame accepted before Open, in bytes", true, func(c *Config) any { return &c.Broker.InitialFrameMax }},
	{"stream.heartbeat", "heartbeat that is proposed to clients; negative = none", true, func(c *Config) any { return &c.Broker.Heartbeat }},
	{"stream.handshake_timeout", "how long a client may take from connecting to Open", true, func(c *Config) any { return &c.Broker.HandshakeTimeout }},
	{"stream.tls.handshake_timeout", "how much of stream.handshake_timeout the TLS handshake may take", true, func(c *Config) any { return &c.Broker.TLSHandshakeTimeout }},
	{"stream.failed_login_delay", "how long the answer to a failed login is withheld", true, func(c *Config) any { return &c.Broker.FailedLoginDelay }},
	{"stream.close_timeout", "how long a client may take to answer our Close", true, func(c *Config) any { return &c.Broker.CloseTimeout }},
	{"stream.partial_frame_timeout", "how long a frame may take to arrive whole, where no heartbeat was agreed", true, func(c *Config) any { return &c.Broker.PartialFrameTimeout }},
	{"stream.blocked_socket_timeout", "how long a client may leave its socket full before it is cut", true, func(c *Config) any { return &c.Broker.BlockedSocketTimeout }},
	{"stream.metadata_wait", "how long Metadata waits for a stream's leader", true, func(c *Config) any { return &c.Broker.MetadataWait }},
	{"stream.request_timeout", "how long a command may wait inside the node", true, func(c *Config) any { return &c.Broker.RequestTimeout }},
	{"stream.consumer_update_timeout", "how long a single active consumer may take to answer before it loses its turn", true, func(c *Config) any { return &c.Broker.ConsumerUpdateTimeout }},
	{"stream.group_patience", "how long a node may be out of contact before its single active consumers are passed over; the same on all nodes", true, func(c *Config) any { return &c.Broker.GroupPatience }},
	{"stream.connections", "limit on stream connections to this node", true, func(c *Config) any { return &c.Broker.Connections }},
	{"stream.connections_per_address", "limit on connections from one address other than loopback", true, func(c *Config) any { return &c.Broker.ConnectionsPerAddress }},
	{"stream.new_connections_per_address", "sustained rate of new connections per second from one address other than loopback; a burst may reach stream.connections_per_address", true, func(c *Config) any { return &c.Broker.NewConnectionsPerAddress }},
	{"stream.unopened_connections", "limit on connections that are logging in; further ones wait, and replace those that are silent for 3 s", true, func(c *Config) any { return &c.Broker.Unopened }},
	{"stream.unopened_connections_per_address", "once one address has this many connections logging in, they are dropped after 2 s of silence", true, func(c *Config) any { return &c.Broker.UnopenedPerAddress }},
	{"stream.failed_logins_per_minute", "limit on different wrong passwords per minute for one user from one address other than loopback; it includes the HTTP ports", true, func(c *Config) any { return &c.Broker.FailedLogins }},
	{"stream.loopback_users", "users that may log in from loopback alone", true, func(c *Config) any { return &c.Broker.LoopbackUsers }},
	{"stream.publishers_per_connection", "limit on the publishers of one connection", true, func(c *Config) any { return &c.Broker.Publishers }},
	{"stream.subscriptions_per_connection", "limit on the subscriptions of one connection", true, func(c *Config) any { return &c.Broker.Subscriptions }},
	{"stream.unconfirmed_bytes", "published bytes of a connection that may be unconfirmed", true, func(c *Config) any { return &c.Broker.UnconfirmedBytes }},
	{"stream.unconfirmed_bytes_node", "published bytes of all connections that may be unconfirmed", true, func(c *Config) any { return &c.Broker.UnconfirmedBytesNode }},
	{"stream.answer_bytes", "bytes that may wait to be written to a connection, deliveries apart", true, func(c *Config) any { return &c.Broker.AnswerBytes }},
	{"stream.deliver_bytes", "bytes of one round of deliveries", true, func(c *Config) any { return &c.Broker.DeliverBytes }},
	{"stream.streams_per_node", "streams that clients may create, for each node of the cluster", true, func(c *Config) any { return &c.Broker.Streams }},
	{"stream.credit", "limit on a subscription's credit, in chunks", true, func(c *Config) any { return &c.Broker.Credit }},
	{"publisher.duplicate", "what happens when a publisher declares a reference that is in use: takeover, refuse or share", true, func(c *Config) any { return &c.PublisherDuplicate }},
	{"tracking.interval_min", "least time between two writes of stored offsets", true, func(c *Config) any { return &c.Tracking.IntervalMin }},
	{"tracking.interval_max", "longest wait before a stored offset is written, while stored offsets stay within 2 % of user bytes", true, func(c *Config) any { return &c.Tracking.IntervalMax }},
	{"tracking.interval_longest", "longest wait before a stored offset is written, whatever the share of stored offsets", true, func(c *Config) any { return &c.Tracking.IntervalLongest }},
	{"tracking.share_span", "period over which the share of stored offsets is measured", true, func(c *Config) any { return &c.Tracking.ShareSpan }},
	{"tracking.control_roll_bytes", "bytes of stored offsets at which a segment may be closed early", true, func(c *Config) any { return &c.Tracking.ControlRollBytes }},
	{"tracking.stored_offsets", "limit on a stream's stored offsets; the least recently stored is evicted. Use the same value on all nodes, because the leader's applies", true, func(c *Config) any { return &c.Tracking.StoredOffsets }},
	{"tracking.publishers", "limit on a stream's publisher sequences; the least recently used is evicted. Use the same value on all nodes", true, func(c *Config) any { return &c.Tracking.Publishers }},
	{"tracking.grace", "how long a stored offset is kept after retention has passed it; 0 = not at all", true, func(c *Config) any { return &c.Tracking.Grace }},
	{"retention.interval", "period of the retention check", false, func(c *Config) any { return &c.RetentionInterval }},
	{"undelete.window", "how long a stream that is deleted through this node can be undeleted; 0 = not at all", true, func(c *Config) any { return &c.UndeleteWindow }},
	{"scrub.period", "time in which the node reads every byte on disk once and verifies its checksum", false, func(c *Config) any { return &c.ScrubPeriod }},
	{"memory.limit", "the node's memory limit; 0 = GOMEMLIMIT, else three quarters of what the control group or the machine has", false, func(c *Config) any { return &c.MemoryLimit }},
	{"disk.free_min", "free bytes of the disk below which publishers are stopped; 0 = no limit", false, func(c *Config) any { return &c.Disk.FreeMin }},
	{"disk.free_min_percent", "disk.free_min as a percentage of the disk; the higher of the two applies", false, func(c *Config) any { return &c.Disk.FreeMinPercent }},
	{"disk.low_water_percent", "percentage of the free-space limit below which retention runs, and above which stopped publishers resume; values under 100 count as 100", false, func(c *Config) any { return &c.Disk.LowPercent }},
	{"disk.floor_percent", "percentage of the free-space limit below which no message is written; the rest is for metadata and deletions", false, func(c *Config) any { return &c.Disk.FloorPercent }},
	{"disk.stall_after", "how long a write or sync may take before the disk counts as stalled and other nodes take over; give all nodes the same value; 0 = never", false, func(c *Config) any { return &c.DiskStallAfter }},
	{"join", "addresses of nodes to join", true, func(c *Config) any { return &c.Join }},
	{"bootstrap.expect", "how many nodes start a new cluster together", true, func(c *Config) any { return &c.BootstrapExpect }},
	{"bootstrap.admin_user", "name of a new cluster's first administrator", true, func(c *Config) any { return &c.AdminUser }},
	{"bootstrap.admin_password_file", "file with the password of a new cluster's first administrator, who is then created in place of guest; set it on all nodes. An existing cluster ignores it", true, func(c *Config) any { return &c.AdminPasswordFile }},
	{"leaders.balance", "on or off: spread the streams' leaders over the nodes automatically. Set it alike on all nodes", true, func(c *Config) any { return &c.LeadersBalance }},
	{"leaders.balance_delay", "how long the nodes, and a stream's leader, must be unchanged before that leader is moved", true, func(c *Config) any { return &c.LeadersBalanceDelay }},
	{"replicas.replace_after", "how long a node must be down before its replicas and its vote go to other nodes; 0 = never. Set it alike on all nodes", true, func(c *Config) any { return &c.ReplicasReplaceAfter }},
	{"stop.quorum_timeout", "how long a node that is told to stop keeps serving until the others can do without it (check quorum); 0 = not at all", true, func(c *Config) any { return &c.Stop.QuorumTimeout }},
	{"stop.drain_timeout", "how long a stopping node may take to hand its leaders over; 0 = no drain. The systemd unit, the image and the chart set it", true, func(c *Config) any { return &c.Stop.DrainTimeout }},
	{"node.tls.cert", "file with the certificate that this node shows to others (millrace cert issue)", true, func(c *Config) any { return &c.NodeCert }},
	{"node.tls.key", "file with the private key for node.tls.cert", true, func(c *Config) any { return &c.NodeKey }},
	{"node.tls.ca", "file with the authorities that the others' certificates come from", true, func(c *Config) any { return &c.NodeCA }},
	{"cluster.secret_file", "file with the secret that the nodes of a cluster share (openssl rand -hex 32); in place of certificates, or beside them", true, func(c *Config) any { return &c.SecretFile }},
}

// paths name files and folders.
var paths = []string{"data.dir", "tls.cert", "tls.key", "tls.client_ca", "node.tls.cert", "node.tls.key", "node.tls.ca", "cluster.secret_file", "bootstrap.admin_password_file"}

func (s setting) path() bool { return slices.Contains(paths, s.key) }

// sizes are bytes, which may have a unit.
var sizes = []string{
	"stream.frame_max", "stream.initial_frame_max", "stream.unconfirmed_bytes", "stream.unconfirmed_bytes_node", "stream.answer_bytes", "stream.deliver_bytes",
	"tracking.control_roll_bytes", "disk.free_min", "memory.limit",
}

func (s setting) size() bool { return slices.Contains(sizes, s.key) }

// textual tells whether the setting is a text or a list of them.
func (s setting) textual() bool {
	switch s.value(new(Config)).(type) {
	case *string, *[]string:
		return true
	}
	return false
}

// choices are the words that a setting may be.
var choices = map[string][]string{
	"log.level": logLevels, "log.format": logFormats, "publisher.duplicate": duplicatePolicies, "tls.verify": verifications,
	"tls.login_from":  {"common_name", "distinguished_name", "subject_alternative_name"},
	"leaders.balance": {"on", "off"},
}

// A timeRange bounds a duration. The generous upper bounds catch numbers that were not meant
// as seconds.
type timeRange struct{ least, most string }

var timeout = timeRange{"1ms", "365d"}

var timeRanges = map[string]timeRange{
	"stream.heartbeat":         {"1s", "1d"},
	"stream.handshake_timeout": timeout, "stream.tls.handshake_timeout": timeout, "stream.failed_login_delay": timeout, "stream.close_timeout": timeout,
	"stream.partial_frame_timeout": timeout, "stream.blocked_socket_timeout": timeout, "stream.metadata_wait": timeout, "stream.request_timeout": timeout,
	"stream.consumer_update_timeout": timeout, "stream.group_patience": timeout,
	"tracking.interval_min": timeout, "tracking.interval_max": timeout, "tracking.interval_longest": timeout, "tracking.share_span": timeout,
	"tracking.grace":         {"0s", "10Y"},
	"retention.interval":     {"10ms", "365d"},
	"stop.quorum_timeout":    {"1ms", "1d"},
	"stop.drain_timeout":     {"1ms", "1d"},
	"undelete.window":        {"0s", "365d"},
	"disk.stall_after":       {"1s", "1d"},
	"scrub.period":           {"1s", "10Y"},
	"replicas.replace_after": {"1s", "365d"},
	"leaders.balance_delay":  {"100ms", "365d"},
}

// fallbacks describes the value that an empty setting takes.
var fallbacks = map[string]string{
	"bootstrap.admin_user": "admin",
	"node.advertised":      "node.addr",
	"gossip.addr":          "the host of node.addr, port 7946",
	"node.name":            "the data directory's, else the host's name",
	"advertised.host":      "the stream address's host, else the host's name",
}

// help returns the setting's usage text with its fallback.
func (s setting) help(defaults *Config) string {
	if text, ok := fallbacks[s.key]; ok && s.shown(defaults) == "" {
		return s.usage + " (default: " + text + ")"
	}
	return s.usage
}

// flag is the name of the key's flag: stream.frame_max is --stream-frame-max.
func (s setting) flag() string { return strings.NewReplacer(".", "-", "_", "-").Replace(s.key) }

// env is the name of the key's variable: stream.frame_max is
// MILLRACE_STREAM__FRAME_MAX.
func (s setting) env() string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(s.key, ".", "__"))
}

const envPrefix = "MILLRACE_"

func settingByFlag(name string) (setting, bool) {
	for _, s := range settings {
		if s.flag() == name {
			return s, true
		}
	}
	return setting{}, false
}

func settingByEnv(name string) (setting, bool) {
	for _, s := range settings {
		if s.env() == name {
			return s, true
		}
	}
	return setting{}, false
}

func known(key string) bool {
	for _, s := range settings {
		if s.key == key {
			return true
		}
	}
	return false
}

func keys() []string     { return names(func(s setting) string { return s.key }) }
func envNames() []string { return names(setting.env) }

func names(of func(setting) string) []string {
	var out []string
	for _, s := range settings {
		out = append(out, of(s))
	}
	return out
}
