package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/shell"
)

// growthTimeoutMax bounds the timeout that a client may ask for, because a growth holds up its connection.
const growthTimeoutMax = 5 * time.Minute

var errGrowthUnfinished = refuse(requestTimedOut, "the growth has not finished, as when a partition has no leader; repeat the request")

func (h *handlers) createPartitions(q *kmsg.CreatePartitionsRequest, a *kmsg.CreatePartitionsResponse) {
	catchUp := sync.OnceValue(h.client.CatchUp)
	ctx, cancel := h.longContext(min(time.Duration(q.TimeoutMillis)*time.Millisecond, growthTimeoutMax))
	defer cancel()
	mentions := map[string]int{}
	for _, t := range q.Topics {
		mentions[t.Topic]++
	}
	for _, t := range q.Topics {
		var err error
		switch mentions[t.Topic] {
		case 0:
			continue
		case 1:
			if err = h.checkGrowth(&t, catchUp); err == nil {
				err = h.grow(ctx, &t, q.ValidateOnly)
			}
		default:
			err = refuse(invalidRequest, "the request names the topic more than once")
			mentions[t.Topic] = 0
		}
		h.sendAwayAfter(t.Topic, err)
		if !q.ValidateOnly {
			h.reportRefusal(kmsg.CreatePartitions, t.Topic, int(t.Count), err)
		}
		a.Topics = append(a.Topics, kmsg.CreatePartitionsResponseTopic{Topic: t.Topic, ErrorCode: changeCode(err), ErrorMessage: messageOf(err)})
	}
}

// checkGrowth makes the checks that `stream grow` leaves out, because only administrators may run it.
//
// A count that is reached needs no tag. Every instance of a Spring application may send it, and ignores only that code.
func (h *handlers) checkGrowth(asked *kmsg.CreatePartitionsRequestTopic, catchUp func() error) error {
	if !h.client.MaySee(asked.Topic) {
		return h.topics.deny("read or write", asked.Topic)
	}
	if err := catchUp(); err != nil {
		return err
	}
	switch t, err := h.topics.find(asked.Topic); {
	case err != nil:
		return err
	case int(asked.Count) <= len(t.Streams):
		return countReached(t)
	case !t.Super:
		return refuse(policyViolation, "%q is a single stream, and only a super stream can grow", asked.Topic)
	case t.Keyed:
		return refuse(policyViolation, "the super stream %q routes by binding keys, so new partitions need keys too: use millrace stream grow", asked.Topic)
	}
	if err := h.client.Directory().View().CheckSite(h.client.VHost()); err != nil {
		return err
	}
	t, err := h.toAlter(kmsg.CreatePartitions, asked.Topic)
	switch {
	case changeCode(err) == topicAuthorizationFailed:
		return fmt.Errorf("%w; %s", err, h.growAdvice(asked))
	case err != nil:
		return err
	case asked.Assignment != nil:
		return refuse(invalidReplicaAssignment, "Millrace places replicas itself: give only the number of partitions")
	case asked.Count > catalog.PartitionsMax: // not invalidPartitions, which Spring would ignore
		return refuse(policyViolation, "a topic has at most %d partitions", catalog.PartitionsMax)
	}
	var added []string
	for i := len(t.streams); i < int(asked.Count); i++ {
		added = append(added, partitionName(asked.Topic, strconv.Itoa(i)))
	}
	if !h.client.MayOwn(asked.Topic, added) {
		return h.topics.denyOwning(asked.Topic)
	}
	return h.checkRoom(added)
}

func countReached(t topic) error {
	return refuse(invalidPartitions, "the topic has %d partitions already", len(t.Streams))
}

// checkRoom applies the nodes' limit on streams. It does not count those that an interrupted growth has left.
func (h *handlers) checkRoom(streams []string) error {
	view := h.client.Directory().View()
	missing := slices.DeleteFunc(streams, func(name string) bool {
		_, exists := view.Stream(h.client.VHost(), name)
		return exists
	})
	if len(missing) == 0 {
		return nil
	}
	err := admission.CheckStreams(view, h.client.VHost(), missing[0], len(missing), h.client.Config().Streams)
	if err != nil {
		h.client.Warn(err)
	}
	return err
}

// grow logs each failure, because Spring and Kafka Streams carry on after it.
func (h *handlers) grow(ctx context.Context, asked *kmsg.CreatePartitionsRequestTopic, validateOnly bool) error {
	grows, err := h.config.Grow(ctx, h.client.VHost(), asked.Topic, int(asked.Count), validateOnly)
	if err != nil {
		h.client.Warn(fmt.Errorf("CreatePartitions has failed: %w", err), "vhost", h.client.VHost(), "topic", asked.Topic)
	}
	switch {
	case err != nil && grows: // a final code would claim that nothing has changed
		return errGrowthUnfinished
	case errors.Is(err, catalog.ErrUnsafe):
		return refuse(policyViolation, "%v; %s", err, h.growAdvice(asked))
	case codeOf(err, requestTimedOut) == requestTimedOut: // its text is for operators
		return errGrowthUnfinished
	case err != nil || grows:
		return err
	}
	t, err := h.topics.find(asked.Topic)
	return cmp.Or(err, countReached(t))
}

func (h *handlers) growAdvice(asked *kmsg.CreatePartitionsRequestTopic) string {
	return fmt.Sprint("an administrator adds partitions with: ", shell.Millrace("stream grow", asked.Topic).With("--partitions", asked.Count).In(h.client.VHost()))
}
