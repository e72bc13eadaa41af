package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

func kafkaJoin(id string) catalog.KafkaMemberChange {
	consumer := catalog.KafkaConsumer{ID: id, Nonce: id, Assignor: "uniform", Topics: []string{"s"}, SessionMS: 3_600_000}
	join := catalog.JoinKafkaGroup{VHost: "/", Group: "app", Consumer: consumer, New: true}
	return catalog.KafkaMemberChange{Reconcile: &catalog.ReconcileKafkaMember{Join: join, Takes: true}}
}

// Members that join at once share a few commands, get their own answers, and outlast their node's restart.
func TestChangeKafkaMember_sharesCommands(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		create(t, sites[0].Cluster, "s")
		from := others(sites, leaderOf(t, sites))[0]
		const members = 1_000
		before := from.View().Version()
		var work sync.WaitGroup
		for i := range members {
			work.Go(func() {
				id := fmt.Sprint("m", i)
				if err := from.ChangeKafkaMember(t.Context(), "/", "app", kafkaJoin(id)); err != nil {
					t.Errorf("%s: %v", id, err)
				} else if _, shown := from.View().KafkaMemberByNonce("/", "app", id); !shown {
					t.Errorf("%s is answered before the view shows it", id)
				}
			})
			if i%100 == 0 {
				work.Go(func() {
					if err := from.ChangeKafkaMember(t.Context(), "/", "app", kafkaJoin("")); !errors.Is(err, catalog.ErrBadArgument) {
						t.Errorf("a join without an id: %v", err)
					}
				})
			}
		}
		work.Wait()
		if commands := from.View().Version() - before; commands > members/4 {
			t.Errorf("%d members took %d commands", members, commands)
		}

		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if err := from.ChangeKafkaMember(ended, "/", "app", kafkaJoin("dropped")); !errors.Is(err, ErrUnavailable) {
			t.Errorf("a join whose request has ended: %v", err)
		}
		if err := from.ChangeKafkaMember(t.Context(), "/", "app", kafkaJoin("last")); err != nil {
			t.Fatal(err)
		}
		want, _ := from.View().KafkaGroup("/", "app")
		if len(want.Members) != members+1 {
			t.Fatalf("the group has %d members", len(want.Members))
		}

		from.stop()
		from.start(Joins{})
		until(t, "the group is as before", func() bool {
			got, exists := from.View().KafkaGroup("/", "app")
			return exists && fmt.Sprint(got) == fmt.Sprint(want)
		})
	})
}
