package catalog

import (
	"cmp"
	"slices"
)

// stick returns the target of each of the plan's partitions, whose groups are in present. It takes three steps:
//
//  1. A partition keeps its target, or else its holder, if that still subscribes to it.
//  2. Each other partition goes to its subscriber with the fewest partitions.
//  3. Partitions move from the fullest members, as long as one of their subscribers has at least two fewer.
//
// So with equal subscriptions, the counts differ by at most one. A join then moves only the newcomer's share, and a
// leave only the leaver's. Each command of the group repeats this, and finds nothing to move in its own result.
func stick(plan *kafkaPlan, present []*Group) (targets []int) {
	b := stickyBalance{
		partitions: plan.partitions, targets: make([]int, len(plan.partitions)),
		loads: make([]int, len(plan.ids)), emptiest: map[*subscribers]int{},
	}
	var orphans []int
	for i, planned := range plan.partitions {
		member := plan.subscriberOf(planned, present[i].Target)
		if member == noMember {
			member = planned.holder
		}
		if member == noMember {
			orphans = append(orphans, i)
		} else {
			b.give(member, i)
		}
	}
	b.adopt(orphans)
	// One pass is enough for equal subscriptions. Otherwise a member that has shed some may have room for a fuller one's.
	for donors := b.donors(); len(donors) > 0; donors = b.donors() {
		b.level(donors)
	}
	return b.targets
}

// stickyBalance names partitions and members by their indexes in a plan.
type stickyBalance struct {
	partitions []*partitionPlan
	targets    []int                // by partition
	loads      []int                // by member: how many partitions have it as their target
	emptiest   map[*subscribers]int // the results of emptiestOf since the last change
}

func (b *stickyBalance) give(member, partition int) {
	b.targets[partition] = member
	b.loads[member]++
	clear(b.emptiest)
}

// emptiestOf returns a partition's subscriber with the fewest partitions, and the oldest of those.
func (b *stickyBalance) emptiestOf(partition int) int {
	s := b.partitions[partition].subscribers
	member, known := b.emptiest[s]
	if !known {
		member = slices.MinFunc(s.members, func(x, y int) int { return cmp.Compare(b.loads[x], b.loads[y]) })
		b.emptiest[s] = member
	}
	return member
}

func (b *stickyBalance) shouldMove(partition int) bool {
	return b.loads[b.emptiestOf(partition)]+1 < b.loads[b.targets[partition]]
}

// adopt begins with the partitions that have the fewest subscribers, because the others can make up for them.
func (b *stickyBalance) adopt(orphans []int) {
	choices := func(partition int) int { return len(b.partitions[partition].subscribers.members) }
	slices.SortStableFunc(orphans, func(x, y int) int { return cmp.Compare(choices(x), choices(y)) })
	for _, partition := range orphans {
		b.give(b.emptiestOf(partition), partition)
	}
}

// donor is a member with partitions that should move.
type donor struct {
	member int
	offers []offeredPartition // it gives the first one first
}

type offeredPartition struct {
	partition   int
	cost        int // 1 if the member is reading it, and otherwise 0
	rankInTopic int // the middle of its place among the topic's offers, in millionths, so that all topics give up the same share
}

// donors returns them with the fullest first.
func (b *stickyBalance) donors() (all []*donor) {
	byMember := make([][]int, len(b.loads))
	for partition, member := range b.targets {
		if b.shouldMove(partition) {
			byMember[member] = append(byMember[member], partition)
		}
	}
	for member, partitions := range byMember {
		if len(partitions) > 0 {
			all = append(all, &donor{member: member, offers: b.offers(member, partitions)})
		}
	}
	slices.SortStableFunc(all, func(x, y *donor) int { return cmp.Compare(b.loads[y.member], b.loads[x.member]) })
	return all
}

// offers orders a member's partitions, which come by topic. Those that it does not read yet go first. Then it gives the
// same part of each topic, and each member begins with another topic. Otherwise a newcomer would collect the partitions
// of one topic, which may be the only busy one.
func (b *stickyBalance) offers(member int, partitions []int) []offeredPartition {
	var topics [][]int
	for i, partition := range partitions {
		if i == 0 || b.partitions[partition].sources[0].topic != b.partitions[partitions[i-1]].sources[0].topic {
			topics = append(topics, nil)
		}
		topics[len(topics)-1] = append(topics[len(topics)-1], partition)
	}
	offers := make([]offeredPartition, 0, len(partitions))
	for i := range topics {
		ofTopic := topics[(member+i)%len(topics)]
		for at, partition := range ofTopic {
			o := offeredPartition{partition: partition, rankInTopic: (2*at + 1) * 500_000 / len(ofTopic)}
			if b.partitions[partition].holder == member {
				o.cost = 1
			}
			offers = append(offers, o)
		}
	}
	slices.SortStableFunc(offers, func(x, y offeredPartition) int {
		return cmp.Or(cmp.Compare(x.cost, y.cost), cmp.Compare(y.rankInTopic, x.rankInTopic))
	})
	return offers
}

// level lowers the highest load step by step. In each step, all donors with that load give one partition.
func (b *stickyBalance) level(waiting []*donor) {
	var giving []*donor
	for load := b.loads[waiting[0].member]; load > 1; load-- {
		for len(waiting) > 0 && b.loads[waiting[0].member] >= load {
			giving = append(giving, waiting[0])
			waiting = waiting[1:]
		}
		// The last step may need only some of them.
		slices.SortStableFunc(giving, func(x, y *donor) int { return cmp.Compare(x.offers[0].cost, y.offers[0].cost) })
		for _, d := range giving {
			b.shed(d)
		}
		giving = slices.DeleteFunc(giving, func(d *donor) bool { return len(d.offers) == 0 })
	}
}

// shed moves the first offer that should still move, and drops those before it.
func (b *stickyBalance) shed(d *donor) {
	for len(d.offers) > 0 {
		partition := d.offers[0].partition
		d.offers = d.offers[1:]
		if b.shouldMove(partition) {
			to := b.emptiestOf(partition)
			b.loads[d.member]--
			b.give(to, partition)
			return
		}
	}
}
