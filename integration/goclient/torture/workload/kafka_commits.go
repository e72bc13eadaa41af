package workload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/integration/kafkaforms"
)

// commitsInRowMax bounds the commits between two fetches. A leader that is cut off answers no fetch, so only a commit
// that follows another one is likely to reach it.
const commitsInRowMax = 4

// position is what a group commits.
type position struct {
	offset   uint64
	metadata string
}

// withoutMetadata returns a source of rising offsets, which now and then repeats the last one or rewinds to the one before.
func withoutMetadata() func() position {
	next := rising()
	var last, previous position
	return func() position {
		switch n := rand.N(8); {
		case n == 0 && previous.offset > 0:
			last, previous = previous, last
		case n > 1 || last.offset == 0:
			previous = last
			last = position{offset: next()}
		}
		return last
	}
}

// withMetadata returns a source of positions for one client. Many differ from the last one only in their metadata.
func withMetadata(offsets func() uint64) func() position {
	var last position
	notes := rising()
	return func() position {
		if last.offset == 0 || rand.N(2) == 0 {
			last = position{offset: offsets()}
		}
		if last.metadata == "" || rand.N(8) > 0 {
			padding := []int{0, 0, 0, 0, 0, 0, 300, 4000}[rand.N(8)]
			last.metadata = fmt.Sprint("note ", notes(), strings.Repeat(".", padding))
		} else {
			last.metadata = "" // it must clear the last one's
		}
		return last
	}
}

// kafkaCommitter commits without a member, and stays with its node until a request fails. Each session begins with a
// fetch, so that no new commit hides a lost one.
func kafkaCommitter(group string, positions func() position) behaviour {
	return func(s *session) error {
		n := s.nextNode()
		c, err := kgo.NewClient(kgo.SeedBrokers(n.kafka), kafkaLogin, kgo.DialTimeout(timeout), kgo.RequestTimeoutOverhead(timeout))
		if err != nil {
			return err
		}
		s.node = n.name
		s.disconnect = c.Close
		broker := c.SeedBrokers()[0] // it repeats no request
		for s.pause() {
			if err := s.fetchCommit(broker, group); err != nil {
				return err
			}
			for left := 1 + rand.N(commitsInRowMax); left > 0 && s.pause(); left-- {
				if err := s.commit(broker, group, positions()); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

func (s *session) commit(broker kmsg.Requestor, group string, p position) error {
	op := s.begin(history.Commit, group)
	op.Value = p.offset
	op.Metadata = p.metadata
	q := kmsg.NewOffsetCommitRequest()
	q.Group = group
	partition := kmsg.OffsetCommitRequestTopicPartition{Offset: int64(p.offset), LeaderEpoch: -1, Metadata: &p.metadata}
	q.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: s.stream.Name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{partition}}}
	a, err := q.RequestWith(context.Background(), broker)
	if err == nil {
		err = kerr.ErrorForCode(a.Topics[0].Partitions[0].ErrorCode)
	}
	if s.end(op, err) == nil {
		s.progress(op)
	}
	return err
}

func (s *session) fetchCommit(broker kmsg.Requestor, group string) error {
	op := s.begin(history.FetchCommit, group)
	q := kmsg.NewOffsetFetchRequest()
	q.Group = group
	q.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: s.stream.Name, Partitions: []int32{0}}}
	a, err := q.RequestWith(context.Background(), kafkaforms.Broker{Requestor: broker})
	if err != nil {
		return s.end(op, err)
	}
	got := a.Topics[0].Partitions[0]
	op.Value = uint64(max(got.Offset, 0))
	op.Metadata = *cmp.Or(got.Metadata, new(""))
	return s.end(op, kerr.ErrorForCode(got.ErrorCode))
}
