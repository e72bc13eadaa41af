package peers

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"
)

// crowdIdle outlasts a session timeout, so that a session that is renewed by a write would show.
const crowdIdle = 50 * time.Second

var crowdShapes = []struct {
	name               string
	groups, partitions int
}{
	{name: "one-group", groups: 1, partitions: 8},
	{name: "wide-group", groups: 1, partitions: 1_000},
	{name: "many-groups", groups: 60, partitions: 50},
}

// TestCrowd lets thousands of scripted members join at once. They must settle, and Millrace must then write nothing to
// the metadata's log.
func TestCrowd(t *testing.T) {
	for _, shape := range crowdShapes {
		t.Run(shape.name, func(t *testing.T) {
			forGroupBrokers(t, []string{"consumer", "cooperative"}, func(t *testing.T, b groupBroker, protocol string) {
				c := &crowd{t: t, addr: b.addr, partitions: shape.partitions, retries: map[string]int{}}
				_, c.topicID = createGroupTopic(t, b.addr, shape.partitions)
				what := fmt.Sprintf("%s, %s: %d members in %d group(s) on %d partitions", b.name, protocol, *groupMembers, shape.groups, shape.partitions)
				first := b.raftEntries(t)
				began := time.Now()
				c.start(shape.groups, protocol)
				await(t, "the groups", c.checkSettled)
				settled, retries := c.progress()
				fmt.Printf("FIGURE %s settle in %.1f s, with the retries %v\n", what, settled.Sub(began).Seconds(), retries)
				if b.millrace == nil {
					return
				}
				before := b.raftEntries(t)
				time.Sleep(crowdIdle)
				idle := b.raftEntries(t) - before
				fmt.Printf("FIGURE %s write %d raft entries to settle, and %d in %v of idling\n", what, before-first, idle, crowdIdle)
				if changed, _ := c.progress(); idle > 0 || changed.After(settled) {
					t.Errorf("the idle groups have written %d entries, and last changed %v after they had settled", idle, changed.Sub(settled))
				}
			})
		})
	}
}

// raftEntries returns the length of Millrace's metadata log, or 0 for Kafka.
func (b groupBroker) raftEntries(t *testing.T) int {
	if b.millrace == nil {
		return 0
	}
	index, err := b.millrace.Metric("/metrics", "millrace_raft_applied_index")
	check(t, err)
	return int(index)
}

// A crowd is groups of scripted members that read one topic.
type crowd struct {
	t          *testing.T
	addr       string
	topicID    [16]byte
	partitions int

	mu      sync.Mutex // guards what follows, and each member's isJoined and owned
	groups  [][]*scriptedMember
	changed time.Time      // when a member last joined, or got or lost a partition
	retries map[string]int // by error
}

func (c *crowd) start(groups int, protocol string) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	c.t.Cleanup(func() { cancel(); running.Wait() })
	c.groups = make([][]*scriptedMember, groups)
	for i := range *groupMembers {
		c.groups[i%groups] = append(c.groups[i%groups], &scriptedMember{crowd: c, group: fmt.Sprint(groupName, "-", i%groups)})
	}
	for _, m := range slices.Concat(c.groups...) {
		running.Go(func() { m.run(ctx, protocol) })
	}
}

// note records what a member has been told.
func (c *crowd) note(m *scriptedMember, isJoined bool, owned []int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	slices.Sort(owned)
	if m.isJoined != isJoined || !slices.Equal(m.owned, owned) {
		c.changed = time.Now()
	}
	m.isJoined = isJoined
	m.owned = owned
}

func (c *crowd) noteRetry(reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.retries[reason]++
}

func (c *crowd) progress() (changed time.Time, retries map[string]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changed, maps.Clone(c.retries)
}

// checkSettled wants every member joined, one owner for each partition, and equal shares that have lasted for groupCalm.
func (c *crowd) checkSettled() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, members := range c.groups {
		owners := make([]int, c.partitions)
		var shares []int
		for _, m := range members {
			if !m.isJoined {
				return fmt.Errorf("a member of %s has not joined; the retries are %v", m.group, c.retries)
			}
			shares = append(shares, len(m.owned))
			for _, p := range m.owned {
				owners[p]++
			}
		}
		if slices.Min(owners) != 1 || slices.Max(owners) != 1 || slices.Max(shares)-slices.Min(shares) > 1 {
			return fmt.Errorf("the partitions of %s have %v owners, and the largest share is %d", members[0].group, owners, slices.Max(shares))
		}
	}
	if calm := time.Since(c.changed); calm < groupCalm {
		return fmt.Errorf("a member changed %v ago; the retries are %v", calm, c.retries)
	}
	return nil
}
