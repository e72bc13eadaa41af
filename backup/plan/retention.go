package plan

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Policies holds what decides the limits of the streams that return. Its zero value has no policy.
type Policies struct {
	ConfigsFirst bool // the cluster's order of limits; see catalog.Stream.InOrder
	byVHost      map[string]catalog.Policies
}

// Add takes a policy that the cluster has, or will have when the streams return.
func (g *Policies) Add(p *admin.Policy) error {
	compiled, err := p.Compile()
	if err != nil {
		return fmt.Errorf("policy %q in %q: %w", p.Name, p.VHost, err)
	}
	if g.byVHost == nil {
		g.byVHost = map[string]catalog.Policies{}
	}
	g.byVHost[p.VHost] = append(g.byVHost[p.VHost], compiled)
	slices.SortFunc(g.byVHost[p.VHost], catalog.Precedence)
	return nil
}

// TakeMissing takes the policies out of a backup's definitions, and returns those that the cluster lacks. Existing
// policies stay, and differing names those of which the backup has another version.
func (g *Policies) TakeMissing(f *definitions.File) (missing []admin.Policy, differing []definitions.Entry) {
	missing = slices.DeleteFunc(f.AllPolicies(), func(p admin.Policy) bool {
		old := g.byVHost[p.VHost].Find(catalog.PolicyName{Name: p.Name, Operator: p.Operator})
		if saved, err := p.Compile(); old != nil && (err != nil || !old.Same(saved)) {
			differing = append(differing, definitions.Entry{Kind: old.Kind(), VHost: p.VHost, Name: p.Name})
		}
		return old != nil
	})
	f.Policies = nil
	f.Parameters = slices.DeleteFunc(f.Parameters, definitions.Parameter.IsPolicy)
	return missing, differing
}

// Change says how the policies make a restored stream keep less than the saved one did.
type Change struct {
	Lowered string // describes the lower limits, if any
	// Unpacks means that Policy stops the stream from packing Kafka's batches.
	Unpacks bool
	Policy  string
}

// Judge fits the request for a stream to the cluster's release, and compares the limits that it had with those that it will get.
func (g *Policies) Judge(b *backup.Begin) (Change, error) {
	g.dropNewFields(b)
	stream, had, err := b.Stream()
	if err != nil {
		return Change{}, err
	}
	packed := stream.PacksBatches()
	g.byVHost[b.VHost].Govern(stream)
	lowered := stream.InOrder(g.ConfigsFirst).Retention().LoweredLimits(had)
	return Change{Lowered: lowered, Unpacks: packed && !stream.PacksBatches(), Policy: stream.Policy.Name}, nil
}

// BeginEmpty returns the request for a stream of which a bucket has only the definition.
func (g *Policies) BeginEmpty(q *definitions.Queue) (backup.Begin, error) {
	stream, err := q.Stream(g.byVHost[q.VHost])
	if err != nil {
		return backup.Begin{}, err
	}
	g.byVHost[q.VHost].Govern(stream) // a limit that a policy overrides must not become a set one
	b := backup.Begin{Description: *backup.DescriptionOf(stream.InOrder(g.ConfigsFirst)), Origin: UnsavedOrigin}
	g.dropNewFields(&b)
	b.First = chunk.Offset(stream.Arguments.InitialOffset.Value)
	b.Next = b.First
	return b, nil
}

// dropNewFields leaves out what a node of release 0.10 would refuse.
func (g *Policies) dropNewFields(b *backup.Begin) {
	if !g.ConfigsFirst {
		b.ConfigsFirst = false
		b.Cleaned = false
		b.CompressionAsKafka = false
		b.DefaultCompression = ""
	}
}
