package client

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
)

// relayRecord is what a relay remembers in the stream GROUP-inputs: fields, checkpoints and baselines.
// docs/internals/relay-record.md gives the format.
type relayRecord struct {
	client *Client
	stream string
}

// A field's name is an input partition's publisher name, and one of these.
const (
	fieldRecipe     = ""            // the input's first timeline; only the recipe in the guide of release 0.6 writes it
	fieldPartitions = "#partitions" // a stamp of the output's partitions, with their number; it follows the input's name, not a partition's
	fieldStart      = "#start"      // one more than the offset at which the publisher name began
	fieldInput      = "#input"      // a stamp of the input's timeline
	fieldOutput     = "#output"     // a stamp of the output's timelines, or of redoOf them
	fieldRedo       = "#redo"       // a redoProgress; the count of fieldOutput follows the name
)

// A stamp fits a value of any size into a publishing id. Its count lets it rise when the value changes.
type stamp uint64

const stampHashBits = 44

func stampOf(count uint64, value any) stamp {
	sum := sha256.Sum256(fmt.Append(nil, value))
	return stamp(count<<stampHashBits | binary.BigEndian.Uint64(sum[:])>>(64-stampHashBits))
}

func (s stamp) count() uint64          { return uint64(s) >> stampHashBits }
func (s stamp) matches(value any) bool { return s == stampOf(s.count(), value) }

// with returns the stamp that follows s for a value, or s if it has that value.
func (s stamp) with(value any) stamp {
	if s.matches(value) {
		return s
	}
	return stampOf(s.count()+1, value)
}

// redoOf is the value of fieldOutput while the output may still lack results.
func redoOf(timelines []int64) string { return fmt.Sprint("redo", timelines) }

// redoProgress is twice the offset that a redo has reached, plus one if the input there has failed.
type redoProgress uint64

func progressAt(next uint64, failed bool) redoProgress {
	if failed {
		return redoProgress(2*next + 1)
	}
	return redoProgress(2 * next)
}

func (p redoProgress) next() uint64 { return uint64(p / 2) }
func (p redoProgress) failed() bool { return p%2 == 1 }

// relayFields is the record of one input partition.
type relayFields struct {
	recipe, start uint64
	input, output stamp
	redo          redoProgress
}

// firstInput returns the offset at which the publisher name began.
func (f relayFields) firstInput() uint64 { return max(f.start, 1) - 1 }

// knowsName reports whether the record shows that this group has used the publisher name.
func (f relayFields) knowsName() bool { return f.output != 0 || f.recipe != 0 }

func (f relayFields) redoName() string { return fmt.Sprint(fieldRedo, f.output.count()) }

// read returns the fields of a publisher name.
func (r relayRecord) read(ctx context.Context, publisher string) (f relayFields, err error) {
	err = r.client.ask(ctx, relayTimeout, func(conn *Conn) (err error) {
		get := func(field string) (id uint64) {
			if err == nil {
				id, err = conn.QuerySequence(ctx, publisher+field, r.stream)
			}
			return id
		}
		f = relayFields{recipe: get(fieldRecipe), start: get(fieldStart), input: stamp(get(fieldInput)), output: stamp(get(fieldOutput))}
		f.redo = redoProgress(get(f.redoName()))
		return err
	})
	return f, r.explain(err)
}

// write changes the fields that differ, except for redo. planActivation copes with a crash after any of them.
func (r relayRecord) write(ctx context.Context, publisher string, old, next relayFields) error {
	if err := r.swap(ctx, publisher+fieldStart, old.start, next.start); err != nil {
		return err
	}
	if err := r.swap(ctx, publisher+fieldInput, uint64(old.input), uint64(next.input)); err != nil {
		return err
	}
	return r.swap(ctx, publisher+fieldOutput, uint64(old.output), uint64(next.output))
}

func (r relayRecord) get(ctx context.Context, name string) (id uint64, err error) {
	err = r.client.ask(ctx, relayTimeout, func(conn *Conn) (err error) {
		id, err = conn.QuerySequence(ctx, name, r.stream)
		return err
	})
	return id, r.explain(err)
}

// setOnce sets a field unless it is set, and returns its value.
func (r relayRecord) setOnce(ctx context.Context, name string, value stamp) (stamp, error) {
	if id, err := r.get(ctx, name); err != nil || id != 0 {
		return stamp(id), err
	}
	return value, r.swap(ctx, name, 0, uint64(value))
}

var errRecordChanged = errors.New("another member has changed it")

// swap is a compare-and-swap, because a declaration returns the last id and fences the name's earlier publishers.
func (r relayRecord) swap(ctx context.Context, name string, old, next uint64) error {
	if old == next {
		return nil
	}
	if err := checkReference(name); err != nil {
		return r.explain(err)
	}
	ctx, cancel := context.WithTimeout(ctx, r.client.cfg.Timeout)
	defer cancel()
	p, err := NewReliablePublisher(ctx, r.client.cfg, Recovery{Patience: relayTimeout}, PublisherConfig{Stream: r.stream, Reference: name})
	if err != nil {
		return r.explain(err)
	}
	defer p.Close()
	if p.Last() == old {
		err = errors.Join(p.Send(next, WrapData(nil, fmt.Append(nil, name, "=", next))), p.Drain(ctx))
	}
	if stored, _ := p.lastStored(); err == nil && stored != next {
		err = errRecordChanged
	}
	return r.explain(err)
}

func (r relayRecord) explain(err error) error {
	if err != nil {
		return fmt.Errorf("the record in %q: %w", r.stream, err)
	}
	return nil
}
