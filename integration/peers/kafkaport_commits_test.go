package peers

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
)

// This file has the loads of kafkaRows that commit offsets.

// committedRecords is more than a member commits in a row, because no client commits beyond the end.
const committedRecords = 1_000_000

func (r *round) newTopicToCommit() string {
	topic := r.newTopic()
	r.complete(smallRecords.producer(r, topic).send(r.ctx, time.Hour, committedRecords))
	return topic
}

// newCommitter joins a group as its only member, and returns a function that commits the next offset.
func (r *round) newCommitter(topic, group string) (commit func() error) {
	c := r.kafkaClient(kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.DisableAutoCommit())
	check(r.t, c.PollRecords(r.ctx, 1).Err())
	last := &kgo.Record{Topic: topic, LeaderEpoch: -1}
	return func() error {
		last.Offset = (last.Offset + 1) % committedRecords
		return c.CommitRecords(r.ctx, last)
	}
}

// commitInTurn has each of some groups commit as fast as it is answered, as after each record.
func commitInTurn(groups int) func(*round) (play func()) {
	return func(r *round) func() {
		topic := r.newTopicToCommit()
		var committers []func() error
		for i := range groups {
			committers = append(committers, r.newCommitter(topic, fmt.Sprint("bench-", i)))
		}
		return func() {
			r.measure(func() (bench.Result, error) {
				begin := time.Now()
				var commits atomic.Uint64
				errs := make([]error, groups)
				var all sync.WaitGroup
				for i, commit := range committers {
					all.Go(func() {
						for ; time.Since(begin) < r.span && errs[i] == nil; commits.Add(1) {
							errs[i] = commit()
						}
					})
				}
				all.Wait()
				return bench.Result{Messages: commits.Load(), PerSecond: float64(commits.Load()) / time.Since(begin).Seconds()}, errors.Join(errs...)
			})
		}
	}
}

// commitBesidePublish compares a client that awaits each commit with one that awaits each record. They take short turns,
// so that both meet the same disk.
func commitBesidePublish(r *round) (play func()) {
	const turn = 100
	topic := r.newTopicToCommit()
	commit := r.newCommitter(topic, "bench")
	producer := smallRecords.producer(r, r.newTopic())
	publish := func() error {
		return producer.client.ProduceSync(r.ctx, &kgo.Record{Value: producer.samples[0].Value}).FirstErr()
	}
	timed := func(call func() error) time.Duration {
		begin := time.Now()
		for range turn {
			check(r.t, call())
		}
		return time.Since(begin)
	}
	return func() {
		var committing, publishing time.Duration
		for committing+publishing < r.span {
			committing += timed(commit)
			publishing += timed(publish)
		}
		r.measurements[commitOverPublish] = float64(committing) / float64(publishing)
	}
}
