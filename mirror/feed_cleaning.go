package mirror

import (
	"context"
	"slices"
	"strconv"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
	"github.com/millrace/millrace/segstore/chunk"
)

// A mirror gets its source's messages at once, but its configs only at the next reading. So its cleaners may remove only the
// messages that it had before a reading which showed its configs. Each reading takes three steps:
//
//	note the mirrors' ends ─▶ read and take over the configs ─▶ record those ends as catalog.Mirror.CleanBefore

// cleanedAtOnce bounds the mirrors of one catalog.CleanMirrors.
const cleanedAtOnce = 1000

// mirrorEnds holds the committed ends of compact mirrors.
type mirrorEnds = map[chunk.Incarnation]chunk.Offset

// gatherEnds leaves out the mirrors whose leaders don't answer.
func (s *Service) gatherEnds(ctx context.Context, f *catalog.Feed) mirrorEnds {
	view := s.parts.Cluster.View()
	compact := without(view.MirrorsOf(f), func(m *catalog.Stream) bool { return !view.Cleans(m.Kafka) })
	return gather(ctx, s, compact, endsPath, s.ownEnds())
}

func (s *Service) ownEnds() mirrorEnds {
	ends := mirrorEnds{}
	for _, w := range s.allWorkers() {
		if replica, err := w.replica(); err == nil && w.current().IsCompact() {
			_, ends[w.stream.Incarnation] = replica.Committed()
		}
	}
	return ends
}

// allowCleaning records the ends that were gathered before a listing.
func (s *Service) allowCleaning(ctx context.Context, f *catalog.Feed, o *sourceListing, ends mirrorEnds) error {
	for _, command := range cleaningFor(s.parts.Cluster.View().MirrorsOf(f), o, ends) {
		if err := propose(ctx, &s.parts, command); err != nil {
			return err
		}
	}
	return nil
}

// cleaningFor returns no command if all mirrors are idle.
func cleaningFor(mirrors []*catalog.Stream, o *sourceListing, ends mirrorEnds) (commands []*catalog.CleanMirrors) {
	listed := o.byName()
	for some := range slices.Chunk(mirrors, cleanedAtOnce) {
		var raised []catalog.CleanMirror
		for _, mirror := range some {
			source := listed[qualifiedNameOf(mirror)]
			if source == nil || !source.confirmsCleaning(mirror) {
				continue
			}
			end := ends[mirror.Incarnation]
			if source.cleanBefore != nil {
				end = min(end, *source.cleanBefore)
			}
			if end > mirror.Mirror.CleanBefore {
				raised = append(raised, catalog.CleanMirror{Stream: mirror.Incarnation, Before: end})
			}
		}
		if len(raised) > 0 {
			commands = append(commands, &catalog.CleanMirrors{Mirrors: raised})
		}
	}
	return commands
}

// confirmsCleaning reports whether the stream has a mirror's messages, and would remove all that the mirror's configs do.
func (o *listedStream) confirmsCleaning(mirror *catalog.Stream) bool {
	return mirror.Cleaned() && o.err == nil && o.Timeline().ID == mirror.Timeline().ID && keepingMore(mirror, &o.Stream) == nil
}

// keepingMore returns the command after which a mirror's cleaners remove no more than those of its source, or nil if that
// is so already. It shortens no limit, so it need not wait until the mirror has caught up.
func keepingMore(mirror, source *catalog.Stream) *catalog.FollowSource {
	if !mirror.Cleaned() {
		return nil
	}
	stop := &catalog.FollowSource{Stream: mirror.Incarnation, Cleaning: new(false)}
	if !source.Cleaned() {
		return stop
	}
	configs := mirror.Kafka.Map()
	has, wants := topicconfig.CleaningOf(configs), topicconfig.CleaningOf(source.Kafka.Map())
	if wants.LagMinMillis <= has.LagMinMillis && wants.TombstoneMillis <= has.TombstoneMillis {
		return nil
	}
	configs[topicconfig.MinCompactionLagMillis] = strconv.FormatInt(max(has.LagMinMillis, wants.LagMinMillis), 10)
	configs[topicconfig.DeleteRetentionMillis] = strconv.FormatInt(max(has.TombstoneMillis, wants.TombstoneMillis), 10)
	raised, err := catalog.NewKafkaConfigs(configs)
	if err != nil { // they have become too long
		return stop
	}
	return &catalog.FollowSource{Stream: mirror.Incarnation, Kafka: &raised}
}
