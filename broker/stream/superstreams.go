package stream

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

func (s *session) route(q *wire.Route) (wire.Command, error) {
	if !s.May(catalog.Write, q.SuperStream) {
		return nil, errAccess
	}
	streams, err := s.view().RouteSuper(s.VHost(), q.SuperStream, q.RoutingKey)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(streams, func(name string) bool { return !s.May(catalog.Write, name) }) {
		return nil, errAccess
	}
	return &wire.RouteResponse{Correlation: q.Correlation, Code: wire.CodeOK, Streams: wire.StringsOf(streams...)}, nil
}

func (s *session) partitions(q *wire.Partitions) (wire.Command, error) {
	if !s.MaySee(q.SuperStream) {
		return nil, errAccess
	}
	super, ok := s.view().SuperStream(s.VHost(), q.SuperStream)
	if !ok {
		return nil, catalog.ErrSuperStreamMissing
	}
	streams := super.Streams()
	if slices.ContainsFunc(streams, func(name string) bool { return !s.MaySee(name) }) {
		return nil, errAccess
	}
	return &wire.PartitionsResponse{Correlation: q.Correlation, Code: wire.CodeOK, Streams: wire.StringsOf(streams...)}, nil
}

func (s *session) createSuperStream(q *wire.CreateSuperStream) error {
	request, err := s.checkSuperStream(q)
	if err == nil {
		ctx, cancel := s.RequestContext()
		defer cancel()
		err = s.Directory().CreateSuperStream(ctx, request)
	}
	if errors.Is(err, catalog.ErrStreamExists) || errors.Is(err, catalog.ErrStreamDiffers) {
		err = catalog.ErrSuperStreamExists // whatever arguments the existing partition has
	}
	s.reply(q, q.Correlation, err)
	return nil
}

// checkSuperStream checks a request before anything is created. Bad arguments give an internal
// error here, as in RabbitMQ.
func (s *session) checkSuperStream(q *wire.CreateSuperStream) (broker.CreateSuperStream, error) {
	request := broker.CreateSuperStream{VHost: s.VHost(), Creator: s.User()}
	var err error
	if request.Name, err = catalog.StreamName(q.Name); err != nil {
		return request, err
	}
	streams := q.Partitions.Slice()
	keys := q.BindingKeys.Slice()
	for i, stream := range streams { // permissions apply to the names as they are stored
		if streams[i], err = catalog.StreamName(stream); err != nil {
			return request, err
		}
	}
	if !s.MayOwn(request.Name, streams) {
		return request, errAccess
	}
	if len(streams) != len(keys) || len(streams) > catalog.PartitionsMax {
		return request, fmt.Errorf("%w: %d partitions and %d binding keys, at most %d", errPartitions, len(streams), len(keys), catalog.PartitionsMax)
	}
	for i, stream := range streams {
		request.Partitions = append(request.Partitions, catalog.Partition{Stream: stream, Key: keys[i]})
	}
	request.Arguments, err = s.parseArguments(request.Name, q.Arguments)
	if err != nil || q.Arguments.Len() > argumentsMax {
		return request, fmt.Errorf("create super stream %q: arguments: %v", request.Name, err)
	}
	return request, admission.CheckSuperStream(s.view(), request.VHost, request.Name, request.Partitions, s.config.Streams)
}

// deleteSuperStream deletes a super stream. As in delete, the answer precedes the MetadataUpdates.
func (s *session) deleteSuperStream(q *wire.DeleteSuperStream) error {
	release := s.out.holdNotices()
	defer release()
	if partitions, err := s.removeSuperStream(q.Name); s.reply(q, q.Correlation, err) {
		for _, partition := range partitions {
			s.uses.drop(partition, everything)
		}
	}
	return nil
}

func (s *session) removeSuperStream(name string) ([]chunk.Incarnation, error) {
	if !s.May(catalog.Configure, name) {
		return nil, errAccess
	}
	ctx, cancel := s.RequestContext()
	defer cancel()
	view, err := s.streams.CurrentView(ctx) // the permission check needs all partitions too
	if err != nil {
		return nil, err
	}
	super, ok := view.SuperStream(s.VHost(), name)
	if !ok {
		return nil, catalog.ErrSuperStreamMissing
	}
	streams := super.Streams()
	if !s.MayOwn(name, streams) {
		return nil, errAccess
	}
	var partitions []chunk.Incarnation
	for _, name := range streams {
		if stream, ok := view.Stream(s.VHost(), name); ok {
			partitions = append(partitions, stream.Incarnation)
		}
	}
	return partitions, s.Directory().DeleteSuperStream(ctx, s.VHost(), name, s.handshake.deletesNow())
}
