package whole

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// sessionTrial follows one session on a calm cluster, where each answer and its time are known.
type sessionTrial struct {
	*trialConn
	session clientSession
	from    []partitionOffset
}

// fetchSessions checks on each node what a session's answers have, and when they come.
func (t *callTrial) fetchSessions() {
	writer := t.connect()
	logs := writer.newTopic("sessions", 3)
	busy, paused := logs[1], logs[2]
	for _, c := range t.connectToAll() {
		s := &sessionTrial{trialConn: c, from: []partitionOffset{logs[0].at(0), busy.at(busy.end()), paused.at(paused.end())}}
		c.fetchAll(usualLimits, s.from...) // opens the readers
		t.check(len(s.poll(0, nil, 0)) == len(logs) && s.session.id != 0, "a Fetch gets no session, or not all its partitions")
		t.check(len(s.poll(1500*time.Millisecond, nil, 1500*time.Millisecond)) == 0, "an idle session's answer has partitions")

		write := func() { writer.write(busy, plainSamples(2, 10)) }
		s.expectOnly(s.poll(5*time.Second, write, 200*time.Millisecond), busy, busy.end()-2)
		s.expectOnly(s.poll(5*time.Second, nil, 0), busy, busy.end()-2) // the client has dropped them
		s.from[1] = busy.at(busy.end())

		resumed := s.from[2]
		s.from = s.from[:2]
		t.check(len(s.poll(time.Second, func() { writer.write(paused, plainSamples(1, 10)) }, time.Second)) == 0, "a forgotten partition is answered")
		s.from = append(s.from, resumed)
		s.expectOnly(s.poll(5*time.Second, nil, 0), paused, resumed.offset)
		s.from[2] = paused.at(paused.end())

		stale := &kmsg.FetchRequest{Version: sessionVersionMin, SessionID: s.session.id, SessionEpoch: s.session.epoch - 1}
		c.expect("a former epoch", kerr.ErrorForCode(exchange[*kmsg.FetchResponse](c, stale).ErrorCode), kerr.InvalidFetchSessionEpoch)
		stale.SessionEpoch++
		other := t.connect()
		c.expect("a session on another connection", kerr.ErrorForCode(exchange[*kmsg.FetchResponse](other, stale).ErrorCode), kerr.FetchSessionIDNotFound)
		t.check(len(s.poll(0, nil, 0)) == 0 && s.session.id == stale.SessionID, "refused requests have changed the session")

		write()
		time.Sleep(500 * time.Millisecond)
		c.expect("a former epoch", kerr.ErrorForCode(exchange[*kmsg.FetchResponse](c, stale).ErrorCode), kerr.InvalidFetchSessionEpoch)
		s.expectOnly(s.poll(5*time.Second, nil, 0), busy, busy.end()-2) // the refused request has seen the wake
	}
	s := &sessionTrial{trialConn: t.connect(), from: []partitionOffset{logs[0].at(0)}}
	s.fetchAll(usualLimits, s.from...)
	s.poll(0, nil, 0)
	s.poll(0, nil, 0)
	got := s.poll(5*time.Second, func() { writer.post(&kmsg.DeleteTopicsRequest{TopicNames: []string{"sessions"}}) }, 200*time.Millisecond)
	t.check(got[logs[0].topicPartition].err != nil, "an idle partition of a deleted topic gives %v", got)
}

// poll runs meanwhile after 200 ms, and expects the answer after a time.
func (s *sessionTrial) poll(wait time.Duration, meanwhile func(), want time.Duration) map[topicPartition]fetchedPartition {
	limits := usualLimits
	limits.wait = wait
	began := time.Now()
	s.post(s.session.request(limits, s.from...))
	if meanwhile != nil {
		time.Sleep(200 * time.Millisecond)
		meanwhile()
	}
	a := nextAnswer[*kmsg.FetchResponse](s.trialConn)
	took := time.Since(began)
	s.check(took >= want && took < want+time.Second, "a Fetch in a session takes %v, not %v", took, want)
	s.session.accept(a)

	var answered []partitionOffset
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			at := topicPartition{topic: t.Topic, number: p.Partition}
			answered = append(answered, at.at(s.session.named[at]))
		}
	}
	q := limits.request(answered...)
	q.Version = s.lastVersion
	q.SessionEpoch = s.session.epoch
	all, err := readFetched(q, a, s.packs)
	s.expect(fmt.Sprint("version ", q.Version, " of Fetch in a session"), err, nil)
	return all
}

func (s *sessionTrial) expectOnly(got map[topicPartition]fetchedPartition, log *expectedLog, from int64) {
	s.check(len(got) == 1 && s.expectRecords(got[log.topicPartition], log, from) == log.end(), "a session at %v gets %v", log.at(from), got)
}
