package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
)

// growthRefusal is a catalog.ErrUnsafe whose text the Kafka user may read.
type growthRefusal string

func (r growthRefusal) Error() string { return string(r) }
func (growthRefusal) Unwrap() error   { return catalog.ErrUnsafe }

// Grow gives a super stream a number of partitions as `stream grow` does, but accepts no finding. If it returns false,
// it has changed nothing. Without an error, the super stream then has as many already, and a refusal that a retry can't
// overcome is a catalog.ErrUnsafe.
func (k *KafkaCalls) Grow(ctx context.Context, vhost, name string, partitions int, dryRun bool) (grows bool, _ error) {
	patience, cancel := context.WithTimeout(ctx, namesTimeout) // for the leaders of streams that another call is creating
	defer cancel()
	for {
		r := k.request(ctx)
		g, err := k.checkGrowth(r, vhost, name, partitions)
		// Several instances of an application ask at once. The checks of one may have met the partitions of another.
		if super, exists := k.view().SuperStream(vhost, name); exists && len(super.Partitions) >= partitions {
			return false, nil
		}
		switch {
		case errors.Is(err, ErrNotLed) && wait.Sleep(patience, namesPause):
		case err != nil || dryRun:
			return err == nil, err
		default:
			return true, k.growth.carryOut(ctx, g, r.User)
		}
	}
}

func (k *KafkaCalls) checkGrowth(r *Request, vhost, name string, partitions int) (*growth, error) {
	super, err := findSuperStream(r.View, vhost, name)
	if err != nil {
		return nil, err
	}
	g, names, err := k.growth.prepare(r, super, GrowSuperStream{Partitions: partitions})
	if err != nil {
		if status, _ := FailureOf(err); status < http.StatusInternalServerError {
			err = growthRefusal(err.Error())
		}
		return nil, err
	}
	if len(g.added) == 0 {
		return g, nil
	}
	for _, f := range g.findings(r.View, names.publishers) {
		if f.Blocks() {
			return nil, refusalOf(f.Kind)
		}
	}
	if name := g.keepingLess(r.View); name != "" {
		return nil, growthRefusal(fmt.Sprintf("%q would keep less than %q, because a policy or bucket.streams selects only one of them", name, g.model.Name))
	}
	isPartition := setOf(namesOfStreams(slices.Concat(g.old, g.existing)))
	clients, err := k.otherClients(r.Context(), vhost, func(c streamClient) bool { return isPartition[c.Stream] })
	if len(clients) > 0 {
		err = growthRefusal(fmt.Sprintf("a stream or AMQP client publishes to %q or consumes it, and may miss new partitions", clients[0].Stream))
	}
	return g, err
}

// keepingLess names a new partition that would have a lower limit than its model, or miss its tiered storage. An operator
// gets a note for that, but a Kafka client can't.
func (g *growth) keepingLess(view *catalog.State) string {
	bucket := view.Bucket()
	for _, s := range g.planned {
		unsaved := bucket.Selects(g.model.Name) && !bucket.Selects(s.Name)
		if unsaved || s.Retention().LoweredLimits(g.model.Retention()) != "" {
			return s.Name
		}
	}
	return ""
}

// refusalOf describes a finding without its text, which names other users and their publishers.
func refusalOf(kind FindingKind) growthRefusal {
	switch kind {
	case FindingPublisher:
		return "a stream client has published under a publisher name, and new partitions would break its deduplication"
	case FindingCompact:
		return "the topic is compact, and keys would move to other partitions, so a reader of the whole topic may get a key's older value last"
	case FindingRights:
		return "a user's permissions cover the present partitions but not all new ones, so its clients would fail"
	}
	return growthRefusal(fmt.Sprintf("the growth has the finding %q", kind))
}
