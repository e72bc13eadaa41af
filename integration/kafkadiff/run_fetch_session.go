package kafkadiff

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchSession continues the session that a step's first Fetch has got, if any.
type fetchSession struct {
	id, epoch int32
	// These are by the path of each partition.
	named map[string]int64 // the offset that the broker has
	ends  map[string]int64 // the high watermark that it has last told
}

func partitionPath(topic string, partition int32) string {
	return subject("topic", topic) + subject("partition", partition)
}

// ask sends a request, but in a session only with the partitions whose offset has changed.
func (s *fetchSession) ask(c *conn, whole *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	q := *whole
	if s.id == 0 {
		s.named = map[string]int64{}
		s.ends = map[string]int64{}
	} else {
		q.SessionID = s.id
		q.SessionEpoch = s.epoch
	}
	q.Topics = slices.Clone(q.Topics)
	for i := range q.Topics {
		t := &q.Topics[i]
		t.Partitions = slices.DeleteFunc(slices.Clone(t.Partitions), func(p kmsg.FetchRequestTopicPartition) bool {
			before, known := s.named[partitionPath(t.Topic, p.Partition)]
			s.named[partitionPath(t.Topic, p.Partition)] = p.FetchOffset
			return s.id != 0 && known && before == p.FetchOffset
		})
	}
	a, err := ask[*kmsg.FetchResponse](c, &q)
	if err != nil {
		return nil, err
	}
	s.id = a.SessionID
	s.epoch++
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			s.ends[partitionPath(t.Topic, p.Partition)] = p.HighWatermark
		}
	}
	return a, nil
}

// isAtEnd looks at the partitions that the last answer has left out too.
func (s *fetchSession) isAtEnd(q *kmsg.FetchRequest) bool {
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			if s.id != 0 && p.FetchOffset >= 0 && p.FetchOffset < s.ends[partitionPath(t.Topic, p.Partition)] {
				return false
			}
		}
	}
	return true
}

// try adds to an answer what the broker does with a session whose partitions are all read to their ends.
func (s *fetchSession) try(c *conn, first, atEnd *kmsg.FetchRequest, into Answer) (err error) {
	id := s.id
	note := func(what string, a *kmsg.FetchResponse, failure error) {
		if failure != nil {
			err = failure
			return
		}
		var news []string // the codes of failed partitions are compared in the first answer
		for _, t := range a.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == 0 {
					news = append(news, fmt.Sprint(partitionPath(t.Topic, p.Partition), len(p.RecordBatches) > 0))
				}
			}
		}
		slices.Sort(news)
		into[subject("session", what)+outcome] = fmt.Sprint("code ", a.ErrorCode, ", same id ", a.SessionID == id, ", news ", news)
	}
	continued := func(what string, q *kmsg.FetchRequest) {
		a, failure := s.ask(c, q)
		note(what, a, failure)
	}
	bare := func(what string, epoch int32, forgotten []kmsg.FetchRequestForgottenTopic) {
		q := *first
		q.Topics = nil
		q.SessionID = id
		q.SessionEpoch = epoch
		q.ForgottenTopics = forgotten
		a, failure := ask[*kmsg.FetchResponse](c, &q)
		note(what, a, failure)
	}

	continued("at the end", atEnd)
	bare("a later epoch", s.epoch+1, nil)
	bare("a former epoch", max(s.epoch-1, 1), nil)
	rewound := *atEnd
	rewound.Topics = []kmsg.FetchRequestTopic{{Topic: first.Topics[0].Topic, Partitions: first.Topics[0].Partitions[:1]}}
	continued("after a seek", &rewound)
	continued("without moving on", &rewound)
	var all []kmsg.FetchRequestForgottenTopic
	for _, t := range first.Topics {
		for _, p := range t.Partitions {
			all = append(all, kmsg.FetchRequestForgottenTopic{Topic: t.Topic, Partitions: []int32{p.Partition}})
		}
	}
	bare("forgetting all", s.epoch, all)
	bare("afterwards", s.epoch+1, nil)
	return err
}
