package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/integration/tables"
)

// This file takes a cleaned topic through switches, failovers, takeovers and restores, and checks T1 after each.

const (
	siteTableTopic = "prices"
	// siteTombstoneTime outlasts a standby's absence, but not a run.
	siteTombstoneTime = 90 * time.Second
)

// siteTable is that topic, with the end that each write has left.
type siteTable struct {
	*tables.Topic
	ends []tableEnd
}

type tableEnd struct {
	at   time.Time
	next uint64
}

func (p *sites) startSiteTable() {
	k := p.kafka
	c := k.open()
	defer c.Close()
	configs := append(slices.Clone(tables.Eager), fmt.Sprint("delete.retention.ms=", siteTombstoneTime.Milliseconds()))
	p.createTopic(c, topicToCreate(siteTableTopic, 1, k.topicConfigs(configs...)...))
	p.prices = &siteTable{Topic: tables.NewTopic(siteTableTopic, k.open)}
	p.writeSiteTable()
}

func (p *sites) writeSiteTable() {
	if p.prices == nil {
		return
	}
	p.withSiteTable(func(ctx context.Context) error { return p.prices.Write(ctx, 5+rand.N(10)) })
	p.prices.ends = append(p.prices.ends, tableEnd{at: time.Now(), next: p.prices.Next()})
	p.synced = false
}

func (p *sites) withSiteTable(use func(context.Context) error) {
	var err error
	p.pass(func() {
		ctx, cancel := context.WithTimeout(context.Background(), shareTimeout)
		defer cancel()
		err = use(ctx)
	})
	if err != nil {
		p.fail("T1: %v", err)
	}
}

// recoverSiteTable gives up the records that a disaster has taken, unless they were saved.
func (p *sites) recoverSiteTable(d disaster) {
	t := p.prices
	if t == nil {
		return
	}
	next := p.describe(p.primary, streamName(workloadVHost+":"+partitionName(siteTableTopic, 0))).NextOffset
	for _, end := range t.ends {
		if end.next > next && end.at.Before(d.saved) {
			p.fail("T1: after a recovery, %s ends at offset %d, although it was saved up to %d", siteTableTopic, next, end.next)
		}
	}
	t.ends = slices.DeleteFunc(t.ends, func(end tableEnd) bool { return end.next > next })
	t.LoseFrom(next)
}

func (p *sites) checkSiteTable() {
	p.withSiteTable(func(ctx context.Context) error {
		removed, err := p.prices.Check(ctx)
		p.events.add("thinned tables after a move", min(removed, 1))
		return err
	})
}
