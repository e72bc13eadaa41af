package kafkadiff

import (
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

func isUndeclared(d Difference) bool { return d.neighbour("Source") != "1" }

// isNoLimit reports whether a config's value sets no limit on a stream.
func isNoLimit(d Difference) bool {
	return !strings.Contains(d.Path, `name("retention.`) || slices.Contains([]string{`"-1"`, `"9223372036854775807"`}, d.neighbour("Value"))
}

func isOtherConfig(d Difference) bool {
	return !slices.ContainsFunc(slices.Concat(topicConfigs, brokerConfigs), func(name string) bool { return strings.Contains(d.Path, subject("name", name)) })
}

// searchesBetween holds if ListOffsets has asked for a time in that range.
func searchesBetween(from, to int64) func(Difference) bool {
	return func(d Difference) bool {
		for _, t := range d.Step.request.(*kmsg.ListOffsetsRequest).Topics {
			for _, p := range t.Partitions {
				if isAbout(d.Path, subject("topic", t.Topic)+subject("partition", p.Partition)) {
					return from <= p.Timestamp && p.Timestamp <= to
				}
			}
		}
		return false
	}
}

// A commit is an offset that Kafka has stored.
type commit struct {
	path, member string
	offset       int64
	index        int // of its step
}

// commits returns those that were stored before the step for the field's subject, which is a group or one of its
// partitions. It leaves out those of topics that were deleted since.
func (d Difference) commits() (list []commit) {
	for i, step := range d.program.Steps[:d.index] {
		switch q := step.request.(type) {
		case *kmsg.DeleteTopicsRequest:
			for _, name := range q.TopicNames {
				list = slices.DeleteFunc(list, func(c commit) bool { return isAbout(c.path, subject("topic", name)) })
			}
		case *kmsg.OffsetCommitRequest:
			stored := map[string]commit{} // the last entry of a partition counts
			for _, t := range q.Topics {
				for _, p := range t.Partitions {
					path := subject("group", q.Group) + subject("topic", t.Topic) + subject("partition", p.Partition)
					if d.answers[i][path+code] == "0" && isAbout(path, subjectsOf(d.Path)) {
						stored[path] = commit{path: path, member: step.member, offset: p.Offset, index: i}
					}
				}
			}
			list = slices.AppendSeq(list, maps.Values(stored))
		}
	}
	return list
}

func hasOnlyMinusOne(d Difference) bool {
	list := d.commits()
	return len(list) > 0 && !slices.ContainsFunc(list, commit.givesPosition)
}

func (c commit) givesPosition() bool { return c.offset != latest }

// wasMovedToEnd holds if a commit of -1 has moved a group that had an offset to the end, which the next step has listed.
func wasMovedToEnd(d Difference) bool {
	list := d.commits()
	if !slices.ContainsFunc(list, commit.givesPosition) {
		return false
	}
	last := list[len(list)-1]
	_, partition, _ := strings.Cut(last.path, " ")
	return !last.givesPosition() && d.Millrace == d.answers[last.index+1][partition+"Offset"]
}

// followsNegativeCommit holds if the last commit stored another offset than its own.
func followsNegativeCommit(d Difference) bool {
	list := d.commits()
	return len(list) > 0 && list[len(list)-1].offset < 0
}

// isUnchangedByNonHolder holds if the last commit was another member's, and Millrace still has the offset before it.
func isUnchangedByNonHolder(d Difference) bool {
	list := d.commits()
	if len(list) == 0 || list[len(list)-1].member != nonHolder {
		return false
	}
	before := int64(-1)
	if len(list) > 1 {
		before = list[len(list)-2].offset
	}
	return d.Millrace == strconv.FormatInt(before, 10)
}

// hasNoOffsets holds for a stopped group in which Millrace has had nothing to store.
func hasNoOffsets(d Difference) bool {
	isRunning := d.neighbour("GroupState") == `"Stable"` || d.neighbour("State") == `"Stable"`
	return !isRunning && !slices.ContainsFunc(d.commits(), commit.givesPosition)
}
