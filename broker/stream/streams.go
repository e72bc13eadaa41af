package stream

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// argumentsMax bounds the arguments of a new stream. Clients know six.
const argumentsMax = 256

func (s *session) create(q *wire.Create) error {
	s.reply(q, q.Correlation, s.createStream(q.Stream, q.Arguments))
	return nil
}

// createStream returns once the new stream has a leader, because clients ask for it at once.
func (s *session) createStream(given string, properties wire.Properties) error {
	name, err := catalog.StreamName(given)
	if err != nil {
		return err
	}
	if !s.May(catalog.Configure, name) {
		return errAccess
	}
	if properties.Len() > argumentsMax {
		return fmt.Errorf("%w: %d, at most %d", errArguments, properties.Len(), argumentsMax)
	}
	arguments, err := s.parseArguments(name, properties)
	if err != nil {
		return err
	}
	if old, exists := s.stream(name); exists {
		arguments = old.Redeclared(arguments)
	}
	if err := admission.CheckStreams(s.view(), s.VHost(), name, 1, s.config.Streams); err != nil {
		return err
	}
	ctx, cancel := s.RequestContext()
	defer cancel()
	if err := s.Directory().CreateStream(ctx, broker.CreateStream{
		VHost: s.VHost(), Name: name, Arguments: arguments, Creator: s.User(),
	}); err != nil {
		return err
	}
	s.AwaitElections(slices.Values([]string{name}))
	return nil
}

// parseArguments converts a client's properties to a stream's arguments. It never refuses arguments that have
// no effect. It drops them if they are too large.
func (s *session) parseArguments(stream string, properties wire.Properties) (catalog.Arguments, error) {
	given := properties.Map()
	arguments, err := catalog.ParseArguments(given)
	if err != nil {
		return arguments, err
	}
	if arguments, err = arguments.WithOthers(arguments.OthersIn(given)); err != nil {
		s.Log().Warn("a stream's unknown arguments are dropped", "stream", stream, "error", err)
	}
	return arguments, nil
}

// delete deletes a stream. The client gets the answer first, and then the MetadataUpdate for its
// publishers and subscriptions on the stream.
func (s *session) delete(q *wire.Delete) error {
	release := s.out.holdNotices()
	defer release()
	if incarnation, err := s.deleteStream(q.Stream); s.reply(q, q.Correlation, err) {
		s.uses.drop(incarnation, everything)
	}
	return nil
}

func (s *session) deleteStream(name string) (chunk.Incarnation, error) {
	if !s.May(catalog.Configure, name) {
		return 0, errAccess
	}
	ctx, cancel := s.RequestContext()
	defer cancel()
	stream, ok := s.stream(name)
	if !ok {
		if err := s.streams.Router.Missing(); !errors.Is(err, route.ErrStreamMissing) {
			return 0, err // catching up would only time out
		}
		view, err := s.streams.CurrentView(ctx)
		if err != nil {
			return 0, err
		}
		if stream, ok = view.Stream(s.VHost(), name); !ok {
			return 0, route.ErrStreamMissing
		}
	}
	return stream.Incarnation, s.Directory().DeleteStream(ctx, s.VHost(), name, s.handshake.deletesNow())
}
