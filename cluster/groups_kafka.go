package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
)

// ChangeKafkaMember applies a change of one member of a Kafka group, and returns once View shows it. The error is the
// catalog's refusal, or says that the outcome is unknown. A change whose ctx ends while it waits for its turn is dropped.
func (c *Cluster) ChangeKafkaMember(ctx context.Context, vhost, group string, change catalog.KafkaMemberChange) error {
	if c.View().Agreed() < catalog.Release011 {
		return c.raft.Do(ctx, change.Alone(vhost, group))
	}
	text, _ := json.Marshal(change) // it has only texts and numbers
	queued := &kafkaChange{KafkaMemberChange: change, bytes: len(text), dropped: ctx.Done(), outcome: make(chan error, 1)}
	c.kafkaChanges.add(c.raft, kafkaGroupName{vhost: vhost, group: group}, queued)
	select {
	case err := <-queued.outcome:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
	}
}

// kafkaChangesBytes ends a batch, so that elections and new streams never wait behind a huge command.
const kafkaChangesBytes = 256 << 10

// kafkaChanges has one command of each Kafka group on its way. The changes that arrive meanwhile share the next.
type kafkaChanges struct {
	mu sync.Mutex // guards waiting
	// waiting has the groups with such a command. It is bounded by the connections, each of which awaits one change.
	waiting map[kafkaGroupName][]*kafkaChange
}

type kafkaGroupName struct{ vhost, group string }

type kafkaChange struct {
	catalog.KafkaMemberChange
	bytes   int
	dropped <-chan struct{}
	outcome chan error
}

func (k *kafkaChanges) add(raft *metaraft.Raft, name kafkaGroupName, change *kafkaChange) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.waiting == nil {
		k.waiting = map[kafkaGroupName][]*kafkaChange{}
	}
	waiting, isBusy := k.waiting[name]
	k.waiting[name] = append(waiting, change)
	if !isBusy {
		go func() {
			for batch := k.take(name); len(batch) > 0; batch = k.take(name) {
				proposeKafkaChanges(raft, name, batch)
			}
		}()
	}
}

// take returns the next batch, or forgets the group if it has none.
func (k *kafkaChanges) take(name kafkaGroupName) (batch []*kafkaChange) {
	k.mu.Lock()
	defer k.mu.Unlock()
	waiting := k.waiting[name]
	for bytes := 0; len(waiting) > 0 && bytes < kafkaChangesBytes; waiting = waiting[1:] {
		select {
		case <-waiting[0].dropped:
		default:
			batch = append(batch, waiting[0])
			bytes += waiting[0].bytes
		}
	}
	k.waiting[name] = waiting
	if len(batch) == 0 {
		delete(k.waiting, name)
	}
	return batch
}

func proposeKafkaChanges(raft *metaraft.Raft, name kafkaGroupName, batch []*kafkaChange) {
	command := &catalog.ChangeKafkaMembers{VHost: name.vhost, Group: name.group}
	for _, change := range batch {
		command.Changes = append(command.Changes, change.KafkaMemberChange)
	}
	ctx, cancel := context.WithTimeout(context.Background(), metaraft.CallTimeout)
	defer cancel()
	result, err := raft.Propose(ctx, command)
	for i, change := range batch {
		if err != nil {
			change.outcome <- err
		} else {
			change.outcome <- result.Outcomes[i].Err()
		}
	}
}
