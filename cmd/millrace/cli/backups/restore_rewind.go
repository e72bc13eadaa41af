package backups

import (
	"cmp"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file tells the operator whom a restore from a bucket rewinds, and why. Package restoring decides that.

// rewoundConsumer is a consumer that gets a lower offset than the bucket's newest.
type rewoundConsumer struct {
	VHost        string `json:"vhost"`
	Stream       string `json:"stream"`
	ConsumerName string `json:"reference"`
	// From and To are the offsets that it would read next.
	From     chunk.Offset `json:"from_offset"`
	To       chunk.Offset `json:"to_offset"`
	Messages uint64       `json:"messages"` // that it gets again
}

// overtakenConsumer is a consumer that should go back to messages that the restore does not have.
type overtakenConsumer struct {
	VHost        string `json:"vhost"`
	Stream       string `json:"stream"`
	ConsumerName string `json:"reference"`
}

// laggingStream is a cause of the rewinds.
type laggingStream struct {
	VHost    string    `json:"vhost"`
	Name     string    `json:"name"`
	Complete time.Time `json:"complete_until"`
}

// ignoredStreams are the values of --no-rewind-for.
type ignoredStreams []string

// checksum is 0 without names. It is part of the streams' origins, so that all runs of a restore rewind alike.
func (names ignoredStreams) checksum() uint32 {
	return crc32.ChecksumIEEE([]byte(strings.Join(slices.Sorted(slices.Values(names)), "\n")))
}

func (names ignoredStreams) in(state *restoring.State) (found []chunk.Incarnation, _ error) {
	for _, name := range names {
		at := slices.IndexFunc(state.Streams, func(s restoring.Stream) bool { return plan.KeyOf(s.VHost, s.Name).IsCalled(name) })
		if at < 0 {
			return nil, terminal.Fail(terminal.NotFound, "the bucket has no stream %q for --no-rewind-for", name).Suggest("VHOST/NAME    outside the default virtual host")
		}
		found = append(found, state.Streams[at].Incarnation)
	}
	return found, nil
}

// noteRewinds names the consumers that go back furthest, and the causes.
func (r *restore) noteRewinds(jobs []*importJob) {
	var rewound []rewoundConsumer
	var earlier, rewindPoint, mirrors bool
	for _, j := range jobs {
		if j.bucket == nil {
			continue
		}
		for _, c := range j.bucket.Offsets.Rewound {
			rewound = append(rewound, rewoundConsumer{VHost: j.vhost, Stream: j.name, ConsumerName: c.ConsumerName, From: c.From, To: c.To, Messages: c.Messages})
		}
		earlier = earlier || j.bucket.Offsets.Earlier
		rewindPoint = rewindPoint || j.bucket.Offsets.RewindPoint
		mirrors = mirrors || j.bucket.Mirror
	}
	if mirrors {
		r.note("the folder is a standby's, so it also lacks what its mirrors had not copied")
	}
	slices.SortStableFunc(rewound, func(a, b rewoundConsumer) int { return cmp.Compare(b.Messages, a.Messages) })
	r.report.Rewound = rewound
	noteFirst(r, rewound, "%d more go back; -o json lists all", func(c rewoundConsumer) {
		r.note("%s goes back by %s, to offset %d", output.ConsumerIn(c.VHost, c.Stream, c.ConsumerName), output.Plural(c.Messages, "message"), c.To)
	})
	if rewindPoint {
		r.note("consumers go back to the last point that all running mirrors had reached")
	}
	if earlier {
		r.noteLagging()
	}
}

// noteOvertaken includes the streams that an interrupted run has finished, because that run has given no result.
func (r *restore) noteOvertaken() {
	var overtaken []overtakenConsumer
	for _, j := range r.jobs {
		if j.bucket == nil {
			continue
		}
		for _, name := range j.bucket.Offsets.Overtaken {
			overtaken = append(overtaken, overtakenConsumer{VHost: j.vhost, Stream: j.name, ConsumerName: name})
		}
	}
	r.report.Overtaken = overtaken
	noteFirst(r, overtaken, "%d more can't go back far enough; -o json lists all", func(c overtakenConsumer) {
		r.note("%s can't go back far enough, because the messages that it had just processed are gone; their results may be missing",
			output.ConsumerIn(c.VHost, c.Stream, c.ConsumerName))
	})
}

func (r *restore) noteLagging() {
	if len(r.lagging) == 0 {
		r.note("consumers go back to a time at which the whole folder was complete")
	}
	for _, s := range r.lagging {
		r.report.Lagging = append(r.report.Lagging, laggingStream{s.VHost, s.Name, time.UnixMilli(int64(s.Complete)).UTC()})
	}
	noteFirst(r, r.lagging, "%d more streams lag; -o json lists all", func(s restoring.Lagging) {
		r.note("consumers go back because %q in %q is complete only up to %s; if none publishes its results there, add %s",
			s.Name, s.VHost, restoring.TimeText(s.Complete), shell.Words("--no-rewind-for", plan.KeyOf(s.VHost, s.Name).ShortName()))
	})
}
