package broker

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/notices"
	"github.com/millrace/millrace/wire"
)

// Config holds the settings of the ports for clients. The zero
// value of each field means its default. The name in brackets is the field's
// name in the configuration file, and the one that errors mention.
type Config struct {
	// AdvertisedHost and AdvertisedPort [advertised.host, advertised.port] are
	// what clients are told to connect to, in Open and in Metadata alike.
	// Default: localhost and the listener's port.
	AdvertisedHost string
	AdvertisedPort int
	// AdvertisedTLSHost and AdvertisedTLSPort [advertised.tls_host,
	// advertised.tls_port] are the same for clients that connect with TLS. Default:
	// AdvertisedHost and the TLS listener's port.
	AdvertisedTLSHost string
	AdvertisedTLSPort int
	// Container, if set, chooses the advertised address for each plain connection.
	Container *ContainerNetwork
	// NodeName is this node's id in the catalog. ClusterName is shown to clients.
	NodeName    string
	ClusterName string
	// ReleaseVersion is Millrace's own version, shown beside the protocol's.
	ReleaseVersion string

	// FrameMax [stream.frame_max] is the largest frame accepted after Open, in
	// bytes without the four of its size, at most 16 MiB. By default the node proposes
	// 1 MiB, and takes up to 16 MiB.
	FrameMax uint32
	// InitialFrameMax [stream.initial_frame_max] is the same before Open.
	// Default 8 KiB, at most 64 KiB.
	InitialFrameMax uint32
	// Heartbeat [stream.heartbeat] is proposed in Tune, in whole seconds; the
	// client's answer decides. Default 60 s; negative proposes none.
	Heartbeat time.Duration

	// HandshakeTimeout [stream.handshake_timeout] is the time from the accepted
	// socket to a successful Open, however often bytes arrive. The time that a password check
	// takes is not counted. Default 10 s.
	HandshakeTimeout time.Duration
	// TLSHandshakeTimeout [stream.tls.handshake_timeout] is the part of it that
	// TLS may take. Default 10 s: where thousands of clients connect at once, each
	// handshake waits for the others' computations.
	TLSHandshakeTimeout time.Duration
	// FailedLoginDelay [stream.failed_login_delay] is how long the answer to a
	// failed login or Open is delayed. Default 3 s.
	FailedLoginDelay time.Duration
	// CloseTimeout [stream.close_timeout] is how long a client may take to
	// answer the broker's Close. Default 10 s.
	CloseTimeout time.Duration
	// PartialFrameTimeout [stream.partial_frame_timeout] is how long a frame
	// may take to arrive whole where no heartbeat was agreed. Default 120 s.
	PartialFrameTimeout time.Duration
	// BlockedSocketTimeout [stream.blocked_socket_timeout] is how long a client
	// may leave its socket full before it is disconnected. Default 60 s.
	BlockedSocketTimeout time.Duration
	// MetadataWait [stream.metadata_wait] is how long Metadata holds its answer
	// for a stream that has no leader yet. Default 2 s.
	MetadataWait time.Duration
	// RequestTimeout [stream.request_timeout] bounds what a command may wait
	// for inside the broker, such as Create. Default 8 s: clients give up after
	// 10, and would never learn why.
	RequestTimeout time.Duration
	// ConsumerUpdateTimeout [stream.consumer_update_timeout] is how long a single
	// active consumer may take to answer a ConsumerUpdate. After that its
	// connection is closed, and the next member becomes active. Default 60 s.
	ConsumerUpdateTimeout time.Duration
	// GroupPatience [stream.group_patience] is the failover timeout: how long a node may be out of contact
	// before its single active consumers are replaced. It stops delivering to them after half of that time.
	// It must be the same on all nodes. Default 10 s. "Patience" is the public name of this timeout.
	GroupPatience time.Duration

	// Connections [stream.connections] limits the connections of the node.
	// Default 10,000.
	Connections int
	// ConnectionsPerAddress [stream.connections_per_address] limits those of one
	// peer address other than loopback. The clients of a load balancer share its address,
	// unless it is in Proxies. Default 5,000.
	ConnectionsPerAddress int
	// NewConnectionsPerAddress [stream.new_connections_per_address] is the sustained rate
	// of new connections per second from one address other than loopback. As many as
	// ConnectionsPerAddress may come at once. Default 1,000.
	NewConnectionsPerAddress int
	// Unopened [stream.unopened_connections] is how many connections may be logging
	// in at once, at most half of Connections. Further ones wait in the system's
	// queue. A connection that stays silent for 3 s is dropped to free a slot for them.
	// Default 2,000.
	Unopened int
	// UnopenedPerAddress [stream.unopened_connections_per_address] shortens that time
	// to 2 s for an address with more unopened connections than this. Default 16.
	UnopenedPerAddress int
	// Proxies [stream.proxies] are the IP addresses or networks of load balancers that name each
	// client by the PROXY protocol. The limits for an address then apply to that client.
	Proxies []string
	// FailedLogins [stream.failed_logins_per_minute] is how many different wrong
	// passwords in a minute a user may have from one address other than loopback
	// before further ones are refused without a check. It holds for both HTTP ports too,
	// and not for certificates. Default 10.
	FailedLogins int

	// CertificateLogin [tls.login_from] says what in a client's certificate names
	// its user: common_name, distinguished_name (as RabbitMQ writes it) or
	// subject_alternative_name.
	// Default common_name.
	CertificateLogin string
	// LoopbackUsers [stream.loopback_users] may log in from loopback only.
	// Nil means guest; an empty list means that no user is restricted.
	LoopbackUsers []string

	// Publishers and Subscriptions [stream.publishers_per_connection,
	// stream.subscriptions_per_connection]. Default and maximum 256: their ids
	// are a byte.
	Publishers    int
	Subscriptions int
	// UnconfirmedBytes [stream.unconfirmed_bytes] is how many unconfirmed bytes a connection
	// may have before the broker stops reading from it. Default 8 MiB.
	UnconfirmedBytes int64
	// UnconfirmedBytesNode [stream.unconfirmed_bytes_node] is the same for all
	// connections together. Default 256 MiB; a quarter of the memory limit is
	// a good value.
	UnconfirmedBytesNode int64
	// Memory bounds what all connections of the node may hold: partial requests, unread answers and
	// unconfirmed messages. Messages that are not confirmed get half of it at most. Default: twice
	// UnconfirmedBytesNode, and 64 MiB at least.
	Memory *admission.Budget
	// Spool takes the deliveries that slow clients have not read while Memory is scarce. It may be nil.
	Spool *socket.Spool
	// AnswerBytes [stream.answer_bytes] is how much may wait to be written to a
	// connection, not counting deliveries, before the broker stops reading from it.
	// Default 1 MiB.
	AnswerBytes int
	// DeliverBytes [stream.deliver_bytes] is how much one round of deliveries
	// takes from the log before answers and confirms get their turn again; one
	// chunk always fits. Default 256 KiB.
	DeliverBytes int
	// RelayMemory [stream.relay_memory] bounds the chunks that the node holds from other nodes'
	// replicas. They count towards Memory, and get a quarter of it at most. Default 64 MiB.
	RelayMemory int64
	// Streams [stream.streams_per_node] is how many streams clients may create, for
	// each node of the cluster. Default 10,000.
	Streams int
	// Credit [stream.credit] is the most chunks a subscription may be owed.
	// Default and maximum 65,535.
	Credit int
	// Coalesce [stream.coalesce] says whether small chunks may share a Deliver frame: on, off, or
	// auto, which is on for subscriptions that ask, unless the cluster was founded before 0.5. Default auto.
	Coalesce string
	// UntrackedConsumers [stream.untracked_consumers] is a regular expression for the names of consumers that
	// want only live messages, or keep their offsets elsewhere. Empty matches none.
	UntrackedConsumers string
	// Notices takes the reports of kind StartAhead. It may be nil.
	Notices *notices.List
	// Log receives life cycle events, never a line per message. hclog's and
	// slog's loggers both fit. Nil: nothing is logged.
	Log Logger
}

// Logger is the part of a structured logger that the broker uses: a constant
// message and pairs of key and value.
type Logger interface {
	Debug(message string, pairs ...any)
	Info(message string, pairs ...any)
	Warn(message string, pairs ...any)
}

const (
	initialFrameMaxCeiling = 64 << 10
	idsMax                 = 256
	creditMax              = 65535
	// memoryMin is enough for the buffers of some dozen busy connections.
	memoryMin = 64 << 20
	// Chunks relayed from other nodes may take 1/relayedPart of Memory.
	relayedPart = 4
)

// Defaults returns the configuration with every default filled in. FrameMax stays 0, because its
// default depends on the memory.
func Defaults() Config { return Config{}.withDefaults() }

// withDefaults returns the configuration with every zero field filled in.
func (config Config) withDefaults() Config {
	fill(&config.AdvertisedHost, "localhost")
	fill(&config.ClusterName, "millrace")
	fill(&config.NodeName, "millrace@localhost")
	fill(&config.ReleaseVersion, "dev")
	fill(&config.InitialFrameMax, wire.FrameMaxBeforeOpen)
	fill(&config.Heartbeat, 60*time.Second)
	fill(&config.HandshakeTimeout, 10*time.Second)
	fill(&config.TLSHandshakeTimeout, 10*time.Second)
	fill(&config.CertificateLogin, logins.ByCommonName)
	fill(&config.FailedLoginDelay, 3*time.Second)
	fill(&config.CloseTimeout, 10*time.Second)
	fill(&config.PartialFrameTimeout, 120*time.Second)
	fill(&config.BlockedSocketTimeout, 60*time.Second)
	fill(&config.MetadataWait, 2*time.Second)
	fill(&config.RequestTimeout, 8*time.Second)
	fill(&config.ConsumerUpdateTimeout, 60*time.Second)
	fill(&config.GroupPatience, 10*time.Second)
	fill(&config.Connections, 10_000)
	fill(&config.ConnectionsPerAddress, 5_000)
	fill(&config.NewConnectionsPerAddress, 1_000)
	fill(&config.Unopened, 2_000)
	fill(&config.UnopenedPerAddress, 16)
	fill(&config.FailedLogins, 10)
	fill(&config.Publishers, idsMax)
	fill(&config.Subscriptions, idsMax)
	fill(&config.UnconfirmedBytes, 8<<20)
	fill(&config.UnconfirmedBytesNode, 256<<20)
	fill(&config.AnswerBytes, 1<<20)
	fill(&config.DeliverBytes, 256<<10)
	fill(&config.RelayMemory, 64<<20)
	fill(&config.Streams, 10_000)
	fill(&config.Credit, creditMax)
	fill(&config.Coalesce, "auto")
	if config.LoopbackUsers == nil {
		config.LoopbackUsers = []string{"guest"}
	}
	if config.Log == nil {
		config.Log = silent{}
	}
	return config
}

func fill[T comparable](field *T, standard T) {
	var zero T
	if *field == zero {
		*field = standard
	}
}

// Validate returns every problem of the configuration, each with the name of
// the setting and what would be right. Zero fields are fine.
func (config Config) Validate() error {
	config = config.withDefaults()
	var problems []error
	within := func(name string, value, least, most int64) {
		if value < least || value > most {
			problems = append(problems, fmt.Errorf("%s is %d: use %d to %d", name, value, least, most))
		}
	}
	within("advertised.port", int64(config.AdvertisedPort), 0, 65535)
	within("advertised.tls_port", int64(config.AdvertisedTLSPort), 0, 65535)
	within("stream.frame_max", int64(cmp.Or(config.FrameMax, wire.FrameMaxDefault)), 1024, wire.FrameMaxCeiling)
	within("stream.initial_frame_max", int64(config.InitialFrameMax), 1024, initialFrameMaxCeiling)
	within("stream.connections", int64(config.Connections), 1, 1<<20)
	within("stream.connections_per_address", int64(config.ConnectionsPerAddress), 1, 1<<20)
	within("stream.new_connections_per_address", int64(config.NewConnectionsPerAddress), 1, 1<<20)
	within("stream.unopened_connections", int64(config.Unopened), 1, 1<<20)
	within("stream.unopened_connections_per_address", int64(config.UnopenedPerAddress), 1, 1<<20)
	within("stream.failed_logins_per_minute", int64(config.FailedLogins), 1, 1<<20)
	within("stream.publishers_per_connection", int64(config.Publishers), 1, idsMax)
	within("stream.subscriptions_per_connection", int64(config.Subscriptions), 1, idsMax)
	within("stream.unconfirmed_bytes", config.UnconfirmedBytes, 64<<10, 1<<40)
	within("stream.unconfirmed_bytes_node", config.UnconfirmedBytesNode, config.UnconfirmedBytes, 1<<50)
	within("stream.answer_bytes", int64(config.AnswerBytes), 64<<10, 1<<30)
	within("stream.deliver_bytes", int64(config.DeliverBytes), 4<<10, 1<<30)
	within("stream.relay_memory", config.RelayMemory, 2<<20, 1<<40)
	within("stream.streams_per_node", int64(config.Streams), 1, 1<<20)
	within("stream.credit", int64(config.Credit), 1, creditMax)
	for _, limit := range []struct {
		name  string
		value time.Duration
	}{
		{"stream.handshake_timeout", config.HandshakeTimeout},
		{"stream.tls.handshake_timeout", config.TLSHandshakeTimeout},
		{"stream.failed_login_delay", config.FailedLoginDelay},
		{"stream.close_timeout", config.CloseTimeout},
		{"stream.partial_frame_timeout", config.PartialFrameTimeout},
		{"stream.blocked_socket_timeout", config.BlockedSocketTimeout},
		{"stream.metadata_wait", config.MetadataWait},
		{"stream.request_timeout", config.RequestTimeout},
		{"stream.consumer_update_timeout", config.ConsumerUpdateTimeout},
		{"stream.group_patience", config.GroupPatience},
	} {
		if limit.value < 0 {
			problems = append(problems, fmt.Errorf("%s is %s: use a positive time", limit.name, limit.value))
		}
	}
	for _, host := range []struct{ name, value string }{
		{"advertised.host", config.AdvertisedHost}, {"advertised.tls_host", config.AdvertisedTLSHost},
	} {
		if len(host.value) > 255 {
			problems = append(problems, fmt.Errorf("%s is longer than 255 bytes: use a host name or an address", host.name))
		}
	}
	if _, err := parseProxies(config.Proxies); err != nil {
		problems = append(problems, err)
	}
	if _, err := regexp.Compile(config.UntrackedConsumers); err != nil {
		problems = append(problems, fmt.Errorf("stream.untracked_consumers is not a regular expression: %w", err))
	}
	if !slices.Contains(logins.CertificateLogins, config.CertificateLogin) {
		problems = append(problems, fmt.Errorf("tls.login_from is %q: use one of %s", config.CertificateLogin, strings.Join(logins.CertificateLogins, ", ")))
	}
	return errors.Join(problems...)
}

type silent struct{}

func (silent) Debug(string, ...any) {}
func (silent) Info(string, ...any)  {}
func (silent) Warn(string, ...any)  {}
