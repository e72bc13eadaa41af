package admin

import (
	"cmp"
	"math/rand/v2"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// trialStream is a new stream for a dry run, which places no replicas.
func (s *Streams) trialStream(vhost, name string, arguments catalog.Arguments) catalog.NewStream {
	return catalog.NewStream{
		VHost: vhost, Name: name, Arguments: arguments, Incarnation: chunk.Incarnation(rand.Uint64()), Replicas: []protocol.NodeID{protocol.NodeID(s.peers.self)},
	}
}

// previewCreation ends the dry run of a new stream or super stream. first is the stream, or its first partition.
func (r *Request) previewCreation(name string, command catalog.Body, first catalog.NewStream) error {
	after, trial, _ := r.View.Do(catalog.Command{Body: command})
	if err := trial.Err(); err != nil {
		return err
	}
	stream, _ := after.Incarnation(first.Incarnation)
	stream = stream.With(stream.KeepingDeclared())
	limits := shownLimitsOf(stream)
	r.note(creationFindings(after, name, stream)...)
	r.note(note(FindingResult, "%s gets %s %s, and %s %s", cmp.Or(when(name != stream.Name, "each partition"), "it"), limits[0].flag, limits[0], limits[1].flag, limits[1]))
	return r.endDryRun()
}

// creationFindings are the notes about a new stream or super stream.
func creationFindings(view *catalog.State, name string, first *catalog.Stream) []Finding {
	list := capFindings(first, func(l shownLimit) bool { return l.value != "" && l.from.Kind != catalog.ByPolicy })
	if !catalog.IsLegalTopic(name) && hasKafkaPort(view) {
		list = append(list, note(FindingKafka, "Kafka's clients don't list %q, and most can't use it, because %s", name, catalog.TopicNameRule))
	}
	return list
}
