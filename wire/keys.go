package wire

import "fmt"

// Key names a command on the wire. Bit 15 marks an answer.
type Key uint16

// responseBit is the bit that turns a command's key into its answer's.
const responseBit Key = 0x8000

// The commands, in the order of their ids.
const (
	KeyDeclarePublisher        Key = 1
	KeyPublish                 Key = 2
	KeyPublishConfirm          Key = 3
	KeyPublishError            Key = 4
	KeyQueryPublisherSequence  Key = 5
	KeyDeletePublisher         Key = 6
	KeySubscribe               Key = 7
	KeyDeliver                 Key = 8
	KeyCredit                  Key = 9
	KeyStoreOffset             Key = 10
	KeyQueryOffset             Key = 11
	KeyUnsubscribe             Key = 12
	KeyCreate                  Key = 13
	KeyDelete                  Key = 14
	KeyMetadata                Key = 15
	KeyMetadataUpdate          Key = 16
	KeyPeerProperties          Key = 17
	KeySaslHandshake           Key = 18
	KeySaslAuthenticate        Key = 19
	KeyTune                    Key = 20
	KeyOpen                    Key = 21
	KeyClose                   Key = 22
	KeyHeartbeat               Key = 23
	KeyRoute                   Key = 24
	KeyPartitions              Key = 25
	KeyConsumerUpdate          Key = 26
	KeyExchangeCommandVersions Key = 27
	KeyStreamStats             Key = 28
	KeyCreateSuperStream       Key = 29
	KeyDeleteSuperStream       Key = 30
	KeyResolveOffsetSpec       Key = 31

	// KeyClaimPublisher is Millrace's own, and leaves room for RabbitMQ's future commands.
	KeyClaimPublisher Key = 240
)

// commands describes every command. A new one needs a key, a row here and its types. A request whose
// answer has a layout of its own also needs a refusal method; see Refusal.
var commands = [...]struct {
	name  string
	flags commandFlags
	// request and answer return an empty value to decode into. answer is nil if there is none.
	request, answer func(Key) Command
}{
	KeyDeclarePublisher:        {"DeclarePublisher", byClient | announced, newOf[DeclarePublisher], plainAnswer},
	KeyPublish:                 {"Publish", byClient | announced, newOf[Publish], nil},
	KeyPublishConfirm:          {"PublishConfirm", byServer, newOf[PublishConfirm], nil},
	KeyPublishError:            {"PublishError", byServer, newOf[PublishError], nil},
	KeyQueryPublisherSequence:  {"QueryPublisherSequence", byClient | announced, newOf[QueryPublisherSequence], newOf[QueryPublisherSequenceResponse]},
	KeyDeletePublisher:         {"DeletePublisher", byClient | announced, newOf[DeletePublisher], plainAnswer},
	KeySubscribe:               {"Subscribe", byClient | announced, newOf[Subscribe], plainAnswer},
	KeyDeliver:                 {"Deliver", byServer, newOf[Deliver], nil},
	KeyCredit:                  {"Credit", byClient | announced, newOf[Credit], newOf[CreditResponse]},
	KeyStoreOffset:             {"StoreOffset", byClient | announced, newOf[StoreOffset], nil},
	KeyQueryOffset:             {"QueryOffset", byClient | announced, newOf[QueryOffset], newOf[QueryOffsetResponse]},
	KeyUnsubscribe:             {"Unsubscribe", byClient | announced, newOf[Unsubscribe], plainAnswer},
	KeyCreate:                  {"Create", byClient | announced, newOf[Create], plainAnswer},
	KeyDelete:                  {"Delete", byClient | announced, newOf[Delete], plainAnswer},
	KeyMetadata:                {"Metadata", byClient | announced, newOf[Metadata], newOf[MetadataResponse]},
	KeyMetadataUpdate:          {"MetadataUpdate", byServer, newOf[MetadataUpdate], nil},
	KeyPeerProperties:          {"PeerProperties", byClient, newOf[PeerProperties], newOf[PeerPropertiesResponse]},
	KeySaslHandshake:           {"SaslHandshake", byClient, newOf[SaslHandshake], newOf[SaslHandshakeResponse]},
	KeySaslAuthenticate:        {"SaslAuthenticate", byClient, newOf[SaslAuthenticate], plainAnswer},
	KeyTune:                    {"Tune", byClient | byServer, newOf[Tune], nil},
	KeyOpen:                    {"Open", byClient, newOf[Open], newOf[OpenResponse]},
	KeyClose:                   {"Close", byClient | byServer | announced, newOf[Close], plainAnswer},
	KeyHeartbeat:               {"Heartbeat", byClient | byServer | announced, newOf[Heartbeat], nil},
	KeyRoute:                   {"Route", byClient | announced, newOf[Route], newOf[RouteResponse]},
	KeyPartitions:              {"Partitions", byClient | announced, newOf[Partitions], newOf[PartitionsResponse]},
	KeyConsumerUpdate:          {"ConsumerUpdate", byServer, newOf[ConsumerUpdate], newOf[ConsumerUpdateResponse]},
	KeyExchangeCommandVersions: {"ExchangeCommandVersions", byClient, newOf[ExchangeCommandVersions], newOf[ExchangeCommandVersionsResponse]},
	KeyStreamStats:             {"StreamStats", byClient | announced, newOf[StreamStats], newOf[StreamStatsResponse]},
	KeyCreateSuperStream:       {"CreateSuperStream", byClient | announced, newOf[CreateSuperStream], plainAnswer},
	KeyDeleteSuperStream:       {"DeleteSuperStream", byClient | announced, newOf[DeleteSuperStream], plainAnswer},
	KeyResolveOffsetSpec:       {"ResolveOffsetSpec", byClient | announced, newOf[ResolveOffsetSpec], newOf[ResolveOffsetSpecResponse]},
	KeyClaimPublisher:          {"ClaimPublisher", byClient, newOf[ClaimPublisher], newOf[ClaimPublisherResponse]},
}

type commandFlags uint8

const (
	byClient  commandFlags = 1 << iota // clients send the request, and servers answer
	byServer                           // servers send the request, and clients answer
	announced                          // ServerVersions lists the command
)

func newOf[C any, P interface {
	*C
	Command
}](Key) Command {
	return P(new(C))
}

func plainAnswer(key Key) Command { return &Response{To: key.Command()} }

// clientCommand returns an empty value for a key that clients send, or nil.
func clientCommand(key Key) Command {
	if key == KeyTune.Answer() { // some clients send their Tune as an answer
		return &Tune{Answer: true}
	}
	return newCommand(key, byClient, byServer)
}

// serverCommand returns an empty value for a key that servers send, or nil.
func serverCommand(key Key) Command { return newCommand(key, byServer, byClient) }

func newCommand(key Key, sender, receiver commandFlags) Command {
	if !key.Known() {
		return nil
	}
	switch row := &commands[key.Command()]; {
	case !key.IsAnswer() && row.flags&sender != 0:
		return row.request(key)
	case key.IsAnswer() && row.flags&receiver != 0 && row.answer != nil:
		return row.answer(key)
	}
	return nil
}

// Answer returns the key of the answer to a command.
func (k Key) Answer() Key { return k | responseBit }

// Command returns the key without the answer's bit.
func (k Key) Command() Key { return k &^ responseBit }

// IsAnswer tells whether the key is that of an answer.
func (k Key) IsAnswer() bool { return k&responseBit != 0 }

// Known tells whether the id is one of the protocol's.
func (k Key) Known() bool {
	id := k.Command()
	return int(id) < len(commands) && commands[id].request != nil
}

func (k Key) String() string {
	if !k.Known() {
		return fmt.Sprintf("command %04x", uint16(k))
	}
	if k.IsAnswer() {
		return commands[k.Command()].name + " response"
	}
	return commands[k].name
}
