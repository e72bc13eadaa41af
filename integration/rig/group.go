package rig

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// A Group is the consumer group "app" of Go clients on the super stream "sales".
type Group struct {
	// Handle, if set before the first Join, gets each message.
	Handle func(client.Message)

	t          *testing.T
	cluster    *harness.Cluster
	partitions int
	leave      map[string]func()

	mu       sync.Mutex          // guards the fields below
	owners   map[string][]string // by partition, as the members were told
	overlaps int
}

// NewGroup creates the super stream.
func NewGroup(t *testing.T, c *harness.Cluster, partitions int) *Group {
	g := &Group{t: t, cluster: c, partitions: partitions, leave: map[string]func(){}, owners: map[string][]string{}}
	harness.Must(t, g.Open("setup").DeclareSuperStream(t.Context(), "sales", partitions, nil))
	g.AwaitReplicas()
	return g
}

// AwaitReplicas waits until the partitions can lose a node.
func (g *Group) AwaitReplicas() {
	for i := range g.partitions {
		harness.Must(g.t, g.cluster.AwaitFollowed(fmt.Sprint("sales-", i)))
	}
}

// Open returns a client with a connection name.
func (g *Group) Open(name string) *client.Client {
	c, err := client.Open(g.t.Context(), client.Config{Addrs: g.cluster.Addrs(), Name: name}, client.Options{Log: slog.New(slog.DiscardHandler)})
	harness.Must(g.t, err)
	g.t.Cleanup(func() { c.Close() })
	return c
}

// Join starts members.
func (g *Group) Join(names ...string) {
	for _, name := range names {
		c := g.Open(name)
		ctx, cancel := context.WithCancel(g.t.Context())
		options := client.BatchOptions{Rebalanced: func(partition string, assigned bool) { g.rebalanced(name, partition, assigned) }}
		var running sync.WaitGroup
		running.Go(func() {
			if err := c.ConsumeBatch(ctx, "sales", "app", options, g.handle); err != nil {
				g.t.Errorf("member %s: %v", name, err)
			}
		})
		g.leave[name] = func() { cancel(); running.Wait() }
		g.t.Cleanup(g.leave[name])
	}
}

// Leave stops a member.
func (g *Group) Leave(name string) {
	g.leave[name]()
	delete(g.leave, name)
}

func (g *Group) handle(_ context.Context, batch []client.Message) error {
	if g.Handle != nil {
		for _, m := range batch {
			g.Handle(m)
		}
	}
	return nil
}

func (g *Group) rebalanced(member, partition string, assigned bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.owners[partition] = slices.DeleteFunc(g.owners[partition], func(owner string) bool { return owner == member })
	if assigned {
		g.overlaps += len(g.owners[partition])
		g.owners[partition] = append(g.owners[partition], member)
	}
}

// Overlaps counts how often a member got a partition that another one had. A lost connection may add to it,
// because its member is told late.
func (g *Group) Overlaps() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.overlaps
}

// AwaitSettled waits until each partition has all members, and one of them reads it.
func (g *Group) AwaitSettled() { g.t.Helper(); g.await(g.partitions) }

// AwaitBalanced also waits until the members' numbers of partitions differ by at most one.
func (g *Group) AwaitBalanced() { g.t.Helper(); g.await(1) }

func (g *Group) await(differenceMax int) {
	g.t.Helper()
	Retry(g.t, UsableWithin, func() error {
		if err := g.checkNodes(); err != nil {
			return err
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		var counts []int
		sum := 0
		for member := range g.leave {
			count := 0
			for _, owners := range g.owners {
				if slices.Equal(owners, []string{member}) {
					count++
				}
			}
			counts = append(counts, count)
			sum += count
		}
		if sum != g.partitions || slices.Max(counts)-slices.Min(counts) > differenceMax {
			return fmt.Errorf("%d members read %v", len(g.leave), g.owners)
		}
		return nil
	})
}

// checkNodes returns an error until all running nodes show the same settled groups. It fails the test if
// a partition has two active members.
func (g *Group) checkNodes() error {
	var first []admin.Group
	for _, n := range g.cluster.Nodes {
		if !n.Running() {
			continue
		}
		groups := GetJSON[[]admin.Group](g.t, n, "/api/v1/groups")
		if first == nil {
			first = groups
		}
		settled := len(groups) == g.partitions && slices.EqualFunc(groups, first, func(a, b admin.Group) bool { return slices.Equal(a.Members, b.Members) })
		for _, group := range groups {
			active := slices.DeleteFunc(slices.Clone(group.Members), func(m admin.GroupMember) bool { return m.Role != "active" || m.Reach == "presumed down" })
			if len(active) > 1 {
				g.t.Fatalf("V25: %s shows two active members: %+v", n.Name, group)
			}
			absent := slices.ContainsFunc(group.Members, func(m admin.GroupMember) bool { return !g.cluster.Named(m.Node).Running() })
			settled = settled && !absent && len(active) == 1 && len(group.Members) == len(g.leave)
		}
		if !settled {
			return fmt.Errorf("%s shows %+v", n.Name, groups)
		}
	}
	return nil
}
