package saving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/cluster/catalog"
)

// noteDamage records what is wrong with a stream's objects. d may be nil. Errors: catalog.ErrStaleVersion
// if the record has changed meanwhile.
func (c *Config) noteDamage(ctx context.Context, d *catalog.NoteBucketDamage) error {
	view := c.Metadata.View()
	b := view.Bucket()
	if d == nil || b == nil {
		return nil
	}
	if view.Agreed() < catalog.Release05 {
		if err := c.haltForCorrupt(ctx, view, d); err != nil {
			return err
		}
		others := slices.DeleteFunc(slices.Clone(b.Findings), func(f catalog.SweepFinding) bool { return f.Stream == d.Stream })
		return c.do(ctx, &catalog.NoteSweep{Cluster: b.Cluster, Findings: slices.Insert(others, 0, findingOf(d))})
	}
	err := c.do(ctx, d)
	stream, exists := view.Incarnation(d.Stream)
	if !exists || errors.Is(err, catalog.ErrStreamMissing) {
		return nil
	}
	if fault := d.Damage.Fault; err == nil && fault != "" && fault != d.Was.Fault {
		c.Logger.Warn("a stream's objects in the bucket are damaged", "stream", stream.Name, "vhost", stream.VHost, "finding", fault)
	}
	return err
}

// Release 0.4 recognizes the halt for a corrupt part by these two texts. The part's key follows the mark.
const (
	damageHalt     = "bucket verify has found a damaged part"
	damagedKeyMark = ", at the key "
)

// haltForCorrupt halts a stream that has a corrupt part. Until all nodes have release 0.5, no other record
// outlasts a sweep, and without one the local limits would delete the last good copy.
func (c *Config) haltForCorrupt(ctx context.Context, view *catalog.State, d *catalog.NoteBucketDamage) error {
	stream, exists := view.Incarnation(d.Stream)
	if !exists {
		return nil
	}
	for _, key := range d.Damage.Corrupt {
		if p, is := layout.ParsePart(key); is && p.Next > stream.Stored.First {
			why := fmt.Sprintf("%s, with %s%s%s", damageHalt, layout.Range{First: p.First, Next: p.Next}, damagedKeyMark, key)
			return c.do(ctx, &catalog.StoreStreams{Streams: []catalog.StoreStep{{Stream: d.Stream, Epoch: stream.Epoch, Halt: why}}})
		}
	}
	return nil
}

// suspectsOfHalt returns the parts to read again after haltForCorrupt. The halt names only the first
// corrupt part, so every part that the log can replace is a suspect too.
func (s *Service) suspectsOfHalt(ctx context.Context, stream *catalog.Stream, o *layout.Objects) ([]string, error) {
	_, named, found := strings.Cut(stream.Stored.Halt, damagedKeyMark)
	if !found {
		return nil, nil
	}
	log := s.config.Log(stream.Incarnation)
	if log == nil {
		return nil, errMoved
	}
	_, _, point, err := takeRestorePoint(ctx, s.config, stream.Incarnation, log)
	if err != nil {
		return nil, err
	}
	keys := []string{named}
	for _, p := range o.Parts {
		if p.Next > point.First {
			keys = append(keys, p.Key())
		}
	}
	return keys, nil
}

// findingOf returns the form in which nodes of release 0.4 know damage. It lasts until the next sweep or resume.
func findingOf(d *catalog.NoteBucketDamage) catalog.SweepFinding {
	return catalog.SweepFinding{Stream: d.Stream, Text: d.Damage.Fault}
}
