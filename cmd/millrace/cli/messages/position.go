package messages

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// spec turns --offset and --since into a start position. For --last it returns a placeholder, because that position
// can be computed only after asking the broker.
func (o *consumeOptions) spec(hasLast bool) (wire.OffsetSpec, error) {
	switch {
	case hasLast && o.since+o.offset != "", o.since != "" && o.offset != "":
		return wire.OffsetSpec{}, terminal.Usage("--offset, --last and --since each say where to start").Suggest("only one of them")
	case hasLast:
		return wire.OffsetSpec{Type: wire.OffsetNext}, nil
	case o.since != "":
		age, ok := command.ParsePeriod(o.since)
		if !ok {
			return wire.OffsetSpec{}, terminal.Usage("--since %s is not a duration with a unit", o.since).
				Suggest("such as "+command.PeriodExample, "--offset @2026-11-30T10:00:00Z    start at a date")
		}
		return wire.FromTimestamp(max(time.Now().Add(-age).UnixMilli(), 0)), nil
	}
	text := o.offset
	if text == "" {
		text = map[bool]string{false: "first", true: "next"}[o.follow && o.name == ""]
	}
	switch text {
	case "first":
		return wire.OffsetSpec{Type: wire.OffsetFirst}, nil
	case "last":
		return wire.OffsetSpec{Type: wire.OffsetLast}, nil
	case "next":
		return wire.OffsetSpec{Type: wire.OffsetNext}, nil
	}
	if ms, ok := command.ParseMoment(text); ok {
		// Catch a timestamp that is not in milliseconds. A date (which contains a T) and 0 can't have the wrong unit,
		// so they pass. A future time is allowed, because -f can wait for it.
		if err := usertext.CheckMoment(ms); err != nil && ms != 0 && !strings.Contains(text, "T") {
			return wire.OffsetSpec{}, terminal.Usage("--offset %s: %w", text, err).Suggest("@2026-11-30T10:00:00Z, @1764496800000 (ms)")
		}
		return wire.FromTimestamp(ms), nil
	}
	if n, ok := usertext.ParseOffset(text); ok {
		return wire.FromOffset(n), nil
	}
	return wire.OffsetSpec{}, terminal.Usage("--offset %s is not a position in a stream", text).
		Suggest("first, last, next, a number, @2026-11-30T10:00:00Z, @1764496800000 (ms)")
}

// A limit is the first offset and the first time that a command does not read.
type limit struct {
	offset    uint64
	timestamp int64
}

var noLimit = limit{math.MaxUint64, math.MaxInt64}

func (o *consumeOptions) parseUntil() (limit, error) {
	if o.until == "" {
		return noLimit, nil
	}
	if offset, ok := usertext.ParseOffset(o.until); ok {
		return limit{offset, noLimit.timestamp}, nil
	}
	ms, err := parseTime("--until", o.until)
	if err != nil {
		return limit{}, err
	}
	if o.follow {
		return limit{}, terminal.Usage("-f can't end at a time, because a quiet stream would never show that it has passed").Suggest("--until OFFSET, or no -f")
	}
	return limit{noLimit.offset, ms}, nil
}

// parseTime reads @TIME, or an age. It returns 0 for no text.
func parseTime(flag, text string) (ms int64, _ error) {
	ms, isMoment := command.ParseMoment(text)
	age, isAge := command.ParsePeriod(text)
	switch err := usertext.CheckMoment(ms); {
	case text == "":
		return 0, nil
	case isAge:
		return time.Now().Add(-age).UnixMilli(), nil
	case !isMoment:
		return 0, terminal.Usage("%s %s is not a time", flag, text).Suggest("@2026-11-30T10:00:00Z, or an age such as 10m")
	case err != nil && !strings.Contains(text, "T"):
		return 0, terminal.Usage("%s %s: %w", flag, text, err).Suggest("@2026-11-30T10:00:00Z, @1764496800000 (ms)")
	}
	return ms, nil
}

// insteadOfNext returns "first" in a partition whose binding has remembered that start for the name. The broker
// can't apply it, because this command turns "next" into an offset before it subscribes.
func (r *reader) insteadOfNext(ctx context.Context, conn *client.Conn) (wire.OffsetSpec, error) {
	if conn.Server.Properties[wire.PropertyExtensions] != "true" {
		return client.Next(), nil
	}
	next, remembered, err := conn.QueryPosition(ctx, tracking.StartName(r.o.name), r.name)
	p := tracking.Position{Start: tracking.Before(chunk.Offset(next)), Remembered: remembered}
	if _, atFirst := p.WithFirst(); atFirst {
		return client.First(), nil
	}
	return client.Next(), err
}

// start finds out where the reader begins, and where it ends. The consumer calls it before its first
// subscription. It returns errNothing if there is nothing to read, which ends the reader without an
// error.
//
// The stored offset of --name wins over --offset, --since and --last. So those options apply only to
// a name's first run, and a repeated command continues where the last one ended.
func (r *reader) start(ctx context.Context, conn *client.Conn) (wire.OffsetSpec, error) {
	from, err := r.chooseStart(ctx, conn)
	spec := from.spec
	if err != nil {
		return spec, err
	}
	if spec.Type == wire.OffsetTimestamp {
		r.notBefore = spec.Timestamp
	}
	end, err := queryEnd(ctx, conn, r.name)
	needsEnd := from.countsBack || !r.o.follow // otherwise it serves only for notes and checks
	if err != nil && needsEnd {
		return spec, err
	}
	switch {
	case from.countsBack && !end.known:
		return spec, terminal.Fail(terminal.Failed, "--last needs the stream's last offset, which this broker does not report").Suggest("--offset last    read the last chunk")
	case from.countsBack:
		if spec, err = r.beforeEnd(ctx, conn, end.stats, end.next); err != nil {
			return spec, err
		}
	case end.known && spec.Type == wire.OffsetAt:
		r.noteOutside(spec.Offset, end.stats[wire.StatFirstChunkID], end.next)
	}
	// A new name stores its start before it reads. If this run printed nothing, the next one would
	// otherwise work out "next" or --since anew, and miss the messages in between. A time in the
	// future has no offset yet.
	if from.newName && r.notBefore <= time.Now().UnixMilli() {
		if spec, err = conn.StoreStart(ctx, r.o.name, r.name, spec); err != nil {
			return spec, err
		}
	}
	r.position.Started(spec)
	return spec, r.chooseEnd(ctx, conn, spec, end)
}

// chosenStart is where a reader should begin, before the stream's end is known.
type chosenStart struct {
	spec       wire.OffsetSpec
	countsBack bool // --last applies, so start replaces spec by counting back from the end
	newName    bool // --name has no stored offset yet
}

// chooseStart decides between the options and the stored offset of --name.
func (r *reader) chooseStart(ctx context.Context, conn *client.Conn) (chosenStart, error) {
	from := chosenStart{spec: r.spec, countsBack: r.o.last > 0}
	r.position.Started(r.spec) // Resume returns this for a new name
	if r.o.name == "" {
		return from, nil
	}
	if err := r.refuseGroupName(ctx, conn); err != nil {
		return from, err
	}
	stored, known, err := conn.QueryPosition(ctx, r.o.name, r.name)
	if err != nil {
		return from, err
	}
	from.spec, from.newName = r.position.Resume(stored, known)
	if known {
		from.countsBack = false
		r.noteIgnoredStart()
	}
	if from.newName && from.spec.Type == wire.OffsetNext && !from.countsBack {
		from.spec, err = r.insteadOfNext(ctx, conn)
	}
	return from, err
}

// streamEnd is where a stream ends when the reader starts.
type streamEnd struct {
	next  uint64 // the offset after the last committed message, if known
	known bool   // false if the request has failed, or the broker does not report that offset
	stats map[string]int64
}

func queryEnd(ctx context.Context, conn *client.Conn, stream string) (streamEnd, error) {
	stats, err := conn.Stats(ctx, stream)
	last, reported := stats[wire.StatCommittedOffset] // -1 in an empty stream
	return streamEnd{next: uint64(last + 1), known: reported && err == nil, stats: stats}, err
}

// chooseEnd decides when a reader that begins at spec stops, or returns errNothing:
//
//	with -f                     never
//	without -f                  at the end that the stream has now
//	without -f, end not known   when the messages stop coming (r.sparse)
//
// An offset in --until stops each of them earlier. r.end is the offset at which the reader stops.
// r.due is another limit, below which the messages exist already. Until the node has read that far, a
// silence means that the node is slow, and not that the stream is quiet. So -f needs it too.
func (r *reader) chooseEnd(ctx context.Context, conn *client.Conn, spec wire.OffsetSpec, end streamEnd) error {
	startsAtOrAfter := func(offset uint64) bool { return spec.Type == wire.OffsetAt && spec.Offset >= offset }
	onlyNew := spec.Type == wire.OffsetNext
	if until := r.o.end.offset; until != noLimit.offset {
		newComeTooLate := onlyNew && end.known && end.next >= until
		if until == 0 || startsAtOrAfter(until) || newComeTooLate {
			return errNothing
		}
		r.end = until
	}
	if hasBacklog := end.known && !onlyNew && !startsAtOrAfter(end.next); hasBacklog {
		r.due = min(end.next, r.o.end.offset)
	}
	empty := end.stats[wire.StatCommittedChunkID] < 0
	switch {
	case r.o.follow:
		return nil
	case empty, onlyNew:
		return errNothing
	case !end.known:
		r.sparse = true
		return nil
	}
	return r.endAt(ctx, conn, spec, end.next)
}

// refuseGroupName fails if a running consumer has the reader's name. It would skip the printed
// messages at its next rebalance or restart. Other brokers ignore the question.
func (r *reader) refuseGroupName(ctx context.Context, conn *client.Conn) error {
	probe, err := conn.Subscribe(ctx, client.ConsumerConfig{
		Stream: r.name, Offset: wire.OffsetSpec{Type: wire.OffsetNext}, Deliver: func(*client.Delivery) {},
		Properties: map[string]string{wire.PropertyUnlessGroup: r.o.name},
	})
	if client.Code(err) == wire.CodeGroupActive {
		return terminal.Fail(terminal.Conflict, "the consumer %q is reading %q", r.o.name, r.name).
			Because("--name would move its stored offset, and it could skip messages").
			Suggest("--offset N without --name; millrace tracking list shows its offset")
	}
	if err != nil {
		return err
	}
	return probe.Close(ctx)
}

func resolvesOffsets(conn *client.Conn) bool {
	return slices.ContainsFunc(conn.Server.Versions, func(v wire.CommandVersion) bool { return v.Key == wire.KeyResolveOffsetSpec })
}

// beforeEnd resolves --last. It counts offsets if it can't count messages: another broker's last
// offset may have no message, and the count may use only a quarter of the time for subscribing.
func (r *reader) beforeEnd(ctx context.Context, conn *client.Conn, stats map[string]int64, next uint64) (wire.OffsetSpec, error) {
	byOffsets := wire.FromOffset(next - min(r.o.last, next))
	if _, millrace := stats[wire.StatIncarnation]; !millrace {
		return byOffsets, nil
	}
	all := span{min(uint64(stats[wire.StatFirstChunkID]), next), next}
	from, err := startOfLast(ctx, conn, r.name, all, r.o.last, time.After(r.o.access.Timeout/4))
	if errors.Is(err, errLate) {
		r.out.note("--last counts the offsets of %s, which may have offset gaps; a longer --timeout lets it count messages", r.name)
		return byOffsets, nil
	}
	return wire.FromOffset(from), err
}

// noteOutside tells the user if the stream does not have an offset. first is negative if the stream
// is empty.
func (r *reader) noteOutside(offset uint64, first int64, next uint64) {
	switch oldest := min(uint64(first), next); {
	case offset > next, offset == next && r.o.name == "" && !r.o.follow:
		r.out.note("offset %d is beyond the end of %s, which has no message from offset %d on", offset, r.name, next)
	case offset < oldest:
		r.out.note("offsets %d to %d of %s are deleted", offset, oldest-1, r.name)
	}
}

var errNothing = errors.New("nothing to read")

// endAt makes the reader stop before next, which follows the last committed record, or before --until.
// A filter, or a start time that the broker can't turn into an offset, may keep the last record from
// being delivered. The reader is then sparse: it also stops once the node has read to the end.
func (r *reader) endAt(ctx context.Context, conn *client.Conn, spec wire.OffsetSpec, next uint64) error {
	if spec.Type == wire.OffsetTimestamp && resolvesOffsets(conn) {
		if offset, err := conn.ResolveOffset(ctx, r.name, spec); err == nil {
			spec = wire.FromOffset(offset)
		}
	}
	if next == 0 || spec.Type == wire.OffsetAt && spec.Offset >= next {
		return errNothing
	}
	r.end = min(next, r.o.end.offset)
	r.sparse = spec.Type == wire.OffsetTimestamp || r.o.nodeFilters()
	return nil
}
