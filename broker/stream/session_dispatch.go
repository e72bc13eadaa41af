package stream

import (
	"errors"

	"github.com/millrace/millrace/wire"
)

// state is how far a connection's handshake has come. Each state is one bit, so that several
// combine into a set.
//
//	connected ─PeerProperties→ identified ─SaslHandshake→ authenticating
//	  ─SaslAuthenticate→ tuning ─Tune→ tuned ─Open→ open
type state uint8

const (
	connected state = 1 << iota
	identified
	authenticating
	tuning
	tuned
	open

	anyState = open<<1 - 1
)

// handler carries out one frame and queues its answer. An error ends the connection.
type handler func(*session, []byte) error

// dispatchEntry says when a command is legal, and how to carry it out.
type dispatchEntry struct {
	legal state
	run   handler
}

// dispatch lists the commands that a client may send, with the states in which each is legal.
// Anything else is an unknown frame. Publish and StoreOffset are frequent, so their handlers read
// the frame in place.
var dispatch = map[wire.Key]dispatchEntry{
	wire.KeyPeerProperties:          {connected | identified, command((*session).peerProperties)},
	wire.KeySaslHandshake:           {identified | authenticating, command((*session).saslHandshake)},
	wire.KeySaslAuthenticate:        {authenticating | open, command((*session).saslAuthenticate)},
	wire.KeyTune:                    {tuning | tuned, command((*session).tune)},
	wire.KeyTune.Answer():           {tuning | tuned, command((*session).tune)},
	wire.KeyOpen:                    {tuning | tuned, command((*session).open)},
	wire.KeyExchangeCommandVersions: {open, command((*session).exchangeCommandVersions)},
	wire.KeyHeartbeat:               {anyState, command((*session).heartbeat)},
	wire.KeyClose:                   {open, command((*session).closeByClient)},

	wire.KeyDeclarePublisher: {open, command((*session).declarePublisher)},
	wire.KeyClaimPublisher:   {open, command((*session).claimPublisher)},
	wire.KeyPublish:          {open, (*session).publish},
	wire.KeyDeletePublisher:  {open, command((*session).deletePublisher)},

	wire.KeySubscribe:               {open, command((*session).subscribe)},
	wire.KeyCredit:                  {open, command((*session).credit)},
	wire.KeyUnsubscribe:             {open, command((*session).unsubscribe)},
	wire.KeyConsumerUpdate.Answer(): {open, command((*session).consumerUpdateAnswered)},
	wire.KeyStoreOffset:             {open, (*session).storeOffset},

	wire.KeyQueryPublisherSequence: {open, command((*session).queryPublisherSequence)},
	wire.KeyQueryOffset:            {open, query((*session).queryOffset)},
	wire.KeyStreamStats:            {open, query((*session).streamStats)},
	wire.KeyResolveOffsetSpec:      {open, query((*session).resolveOffsetSpec)},

	wire.KeyCreate:            {open, command((*session).create)},
	wire.KeyDelete:            {open, command((*session).delete)},
	wire.KeyMetadata:          {open, limitLarge(command((*session).metadata))},
	wire.KeyRoute:             {open, query((*session).route)},
	wire.KeyPartitions:        {open, query((*session).partitions)},
	wire.KeyCreateSuperStream: {open, command((*session).createSuperStream)},
	wire.KeyDeleteSuperStream: {open, command((*session).deleteSuperStream)},
}

// storeOffset has no answer that would carry TCP's acknowledgement, and the client's next Credit may wait for that.
func (s *session) storeOffset(frame []byte) error {
	if len(s.frames.Held()) == 0 {
		s.Conn().Acknowledge()
	}
	return s.offsets.store(frame)
}

// request is a pointer to the command C.
type request[C any] interface {
	*C
	wire.Command
}

// command returns a handler that decodes a frame and passes it to a method of the session.
func command[C any, R request[C]](run func(*session, R) error) handler {
	return func(s *session, payload []byte) error {
		var c C
		if err := wire.Decode(payload, R(&c)); err != nil {
			return violation{wire.CodeUnknownFrame, err}
		}
		return run(s, &c)
	}
}

// query returns a handler for a command that only reads. It retries while the stream has no leader.
// An error becomes the response code, and the connection goes on.
func query[C any, R request[C]](run func(*session, R) (wire.Command, error)) handler {
	return command(func(s *session, q R) error {
		if answer, err := s.streams.AwaitLeader(func() (wire.Command, error) { return run(s, q) }); err != nil {
			s.refuse(q, err)
		} else {
			s.out.answer(answer)
		}
		return nil
	})
}

var (
	errOutOfTurn = errors.New("command out of turn")
	errUnknown   = errors.New("no such command")
)

// serve handles frames until the connection ends, and returns the reason.
func (s *session) serve() error {
	for {
		payload, err := s.frames.Next()
		switch {
		case errors.Is(err, wire.ErrFrameTooLarge):
			return violation{wire.CodeFrameTooLarge, s.frameTooLarge(err)}
		case errors.Is(err, wire.ErrFrameTooSmall):
			return violation{wire.CodeUnknownFrame, err}
		case err != nil:
			return err
		}
		if s.handshake.state != open {
			s.Ticket().Answering()
		}
		if err := s.handle(payload); err != nil {
			return err
		}
		if s.handshake.state != open {
			s.Ticket().Listening()
		}
		if err := s.out.awaitSpace(s.config.AnswerBytes, s.Waiter()); err != nil {
			return err
		}
	}
}

func (s *session) handle(payload []byte) error {
	if key, _ := wire.Header(payload); key != s.lastKey {
		s.lastKey = key
		s.lastEntry = dispatch[key]
		s.flood.end() // a flood has only Publish frames, so any other frame changes the key
	}
	to := s.lastEntry
	switch {
	case to.run == nil:
		return violation{wire.CodeUnknownFrame, errUnknown}
	case to.legal&s.handshake.state == 0:
		return violation{wire.CodeUnknownFrame, errOutOfTurn}
	}
	return to.run(s, payload)
}
