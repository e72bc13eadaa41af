package saving

import (
	"context"
	"errors"
	"slices"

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

// findingOf returns the form in which nodes of release 0.4 know damage. It lasts until the next sweep or resume.
func findingOf(d *catalog.NoteBucketDamage) catalog.SweepFinding {
	return catalog.SweepFinding{Stream: d.Stream, Text: d.Damage.Fault}
}
