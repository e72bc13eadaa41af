package kafkadiff

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These conditions keep a row from excusing a fault that only looks like it. Of earlier steps, they use only the
// program and Kafka's answers.

// neighbour returns Kafka's value of another field of the same subject.
func (d Difference) neighbour(field string) string {
	parent, _ := splitPath(d.Path)
	return d.answers[d.index][parent+field]
}

func isOnKafka3(d Difference) bool { return d.program.NeedsKafka3 }

func besideError(d Difference) bool { return d.neighbour(code) != "0" }

// repeatsName reports whether the request names the field's subject twice.
func repeatsName(d Difference) bool {
	var named []string
	switch q := d.Step.request.(type) {
	case *kmsg.DeleteTopicsRequest:
		for _, name := range q.TopicNames {
			named = append(named, subject("topic", name))
		}
	case *kmsg.DescribeGroupsRequest:
		for _, name := range q.Groups {
			named = append(named, subject("group", name))
		}
	case *kmsg.OffsetFetchRequest:
		for _, t := range q.Topics {
			for _, partition := range t.Partitions {
				named = append(named, subject("topic", t.Topic)+subject("partition", partition))
			}
		}
	default:
		return slices.ContainsFunc(d.Step.paths(), func(path string) bool {
			first, _, repeated := strings.Cut(path, "again(")
			return repeated && strings.Contains(d.Path, first)
		})
	}
	return len(slices.DeleteFunc(named, func(name string) bool { return !strings.Contains(d.Path, name) })) > 1
}

// A commit is an offset that Kafka has stored.
type commit struct {
	path, member string
	offset       int64
	metadata     string
	index        int // of its step
}

// commits returns those that were stored before the step for the field's subject, which is a group or one of its
// partitions. It leaves out those that were deleted since: alone, with their group or topic, or by a commit of -1
// that Millrace does not drop.
func (d Difference) commits() (list []commit) {
	for i, step := range d.program.Steps[:d.index] {
		switch q := step.request.(type) {
		case *kmsg.DeleteTopicsRequest:
			for _, name := range q.TopicNames {
				list = slices.DeleteFunc(list, func(c commit) bool { return isAbout(c.path, subject("topic", name)) })
			}
		case *kmsg.DeleteGroupsRequest, *kmsg.OffsetDeleteRequest:
			list = slices.DeleteFunc(list, func(c commit) bool {
				group, _, _ := strings.Cut(c.path, "topic(")
				_, isWhole := q.(*kmsg.DeleteGroupsRequest)
				return d.answers[i][group+code] == "0" && (isWhole || d.answers[i][c.path+code] == "0")
			})
		case *kmsg.OffsetCommitRequest:
			stored := map[string]commit{} // the last entry of a partition counts
			for _, t := range q.Topics {
				for _, p := range t.Partitions {
					path := subject("group", q.Group) + subject("topic", t.Topic) + subject("partition", p.Partition)
					if d.answers[i][path+code] == "0" && isAbout(path, subjectsOf(d.Path)) {
						stored[path] = commit{path: path, member: step.member, offset: p.Offset, metadata: *cmp.Or(p.Metadata, new("")), index: i}
					}
				}
			}
			list = slices.DeleteFunc(list, func(c commit) bool { return stored[c.path].offset == latest && step.member != nonHolder })
			list = slices.AppendSeq(list, maps.Values(stored))
		}
	}
	return list
}

func hasOnlyMinusOne(d Difference) bool {
	list := d.commits()
	return len(list) > 0 && !leavesPosition(list)
}

// leavesPosition goes by each partition's last commit. Even nonHolder's -1 deletes an offset, if that member is alone.
func leavesPosition(list []commit) bool {
	last := map[string]commit{}
	for _, c := range list {
		last[c.path] = c
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(last)), commit.givesPosition)
}

func (c commit) givesPosition() bool { return c.offset >= 0 || c.offset == earliest }

// followsNegativeCommit holds if the last commit stored another offset than its own.
func followsNegativeCommit(d Difference) bool {
	list := d.commits()
	return len(list) > 0 && list[len(list)-1].offset < 0
}

// isUnchangedByNonHolder holds if the last commit was another member's, and Millrace still has the offset or the
// metadata before it. It reports an offset of 0 as the partition's first one.
func isUnchangedByNonHolder(d Difference) bool {
	list := d.commits()
	if len(list) == 0 || list[len(list)-1].member != nonHolder {
		return false
	}
	before := commit{offset: -1}
	if len(list) > 1 {
		before = list[len(list)-2]
	}
	return d.Millrace == strconv.FormatInt(before.offset, 10) || d.Millrace == showText(before.metadata) || before.offset == 0 && isLogStart(d)
}

// hasNoOffsets holds for a stopped group in which Millrace has had nothing to store.
func hasNoOffsets(d Difference) bool {
	isRunning := d.neighbour("GroupState") == `"Stable"` || d.neighbour("State") == `"Stable"`
	return !isRunning && !leavesPosition(d.commits())
}

// isLogStart holds if Millrace's value is where the partition begins.
func isLogStart(d Difference) bool { return d.Millrace == d.logStart() }

// isBeforeLogStart holds if Kafka's offset is that of a deleted record.
func isBeforeLogStart(d Difference) bool {
	offset, _ := strconv.Atoi(d.neighbour("Offset")) // both are numbers
	start, _ := strconv.Atoi(d.logStart())
	return 0 <= offset && offset < start
}

func (d Difference) logStart() string {
	partition := subjectsOf(d.Path[strings.Index(d.Path, "topic("):]) + " "
	start := "0"
	for i, step := range d.program.Steps[:d.index] {
		switch step.request.(type) {
		case *kmsg.DeleteTopicsRequest:
			if topic, _, _ := strings.Cut(partition, "partition("); d.answers[i][topic+code] == "0" {
				start = "0"
			}
		case *kmsg.DeleteRecordsRequest:
			if d.answers[i][partition+code] == "0" {
				start = d.answers[i][partition+"LowWatermark"]
			}
		}
	}
	return start
}

// hasLostOffsetZero holds if the group is at offset 0, and DeleteRecords has deleted that record.
func hasLostOffsetZero(d Difference) bool {
	d.Millrace = "0"
	return d.neighbour("Offset") == "0" && !isLogStart(d)
}

// isInAddedPartition holds for a partition that has come after the group's commit in partition 0.
func isInAddedPartition(d Difference) bool {
	topic, partition, _ := strings.Cut(d.Path, "partition(")
	first := d
	first.Path = topic + subject("partition", 0)
	list := first.commits()
	if strings.HasPrefix(partition, "0)") || len(list) == 0 {
		return false
	}
	for i := list[0].index; i < d.index; i++ {
		if q, grows := d.program.Steps[i].request.(*kmsg.CreatePartitionsRequest); grows && !q.ValidateOnly {
			if name := subject("topic", q.Topics[0].Topic); isAbout(d.Path, name) && d.answers[i][name+code] == "0" {
				return true
			}
		}
	}
	return false
}

// hasJoinedBefore holds if Kafka has accepted an earlier heartbeat with the step's member id.
func hasJoinedBefore(d Difference) bool {
	id := d.Step.request.(*kmsg.ConsumerGroupHeartbeatRequest).MemberID
	for i, step := range d.program.Steps[:d.index] {
		if q, beats := step.request.(*kmsg.ConsumerGroupHeartbeatRequest); beats && q.MemberID == id && d.answers[i][d.Path] == "0" {
			return true
		}
	}
	return false
}

func allOf(conditions ...func(Difference) bool) func(Difference) bool {
	return func(d Difference) bool {
		return !slices.ContainsFunc(conditions, func(holds func(Difference) bool) bool { return !holds(d) })
	}
}

// isOfAnotherType reports whether Kafka describes the field's group as one of Connect.
func isOfAnotherType(d Difference) bool {
	group, _, _ := strings.Cut(d.Path, " ")
	return d.answers[d.index][group+" ProtocolType"] == `"connect"`
}
