package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

func TestTimeline_continues(t *testing.T) {
	own := timeline{id: 1, incarnation: 1}
	for name, row := range map[string]struct {
		earlier, now timeline
		want         error
	}{
		"demoted":                    {own, timeline{id: 1, incarnation: 1, mirror: true}, nil},
		"switched":                   {own, timeline{id: 1, incarnation: 2}, nil},
		"not yet promoted":           {own, timeline{id: 1, incarnation: 2, mirror: true}, errStandby},
		"recovered":                  {own, timeline{id: 3, incarnation: 1, forked: true}, errForked},
		"restored":                   {own, timeline{id: 2, incarnation: 2, forked: true}, errForked},
		"recreated":                  {own, timeline{id: 2, incarnation: 2}, ErrStreamReplaced},
		"an upgraded mirror":         {own, timeline{id: 3, incarnation: 1, mirror: true}, nil},
		"restored before an upgrade": {own, timeline{id: 1, incarnation: 1, forked: true}, nil},
		"moved from RabbitMQ":        {timeline{}, own, nil},
		"RabbitMQ was lost":          {timeline{}, timeline{id: 3, incarnation: 1, forked: true}, errForked},
	} {
		if err := row.now.continues(row.earlier); !errors.Is(err, row.want) {
			t.Errorf("%s: %v, want %v", name, err, row.want)
		}
	}
}

// The restored stream has never heard of the name. The old position must not reach it, neither by the
// resend after a reconnect nor by a late call.
func TestReliableConsumer_storesNoOldPositionAfterAFork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeServer(t)
		s.stream("s")
		rewound := make(chan wire.OffsetSpec, 1)
		c, err := NewReliableConsumer(t.Context(), Config{Addr: s.addr()}, Recovery{}, ConsumerConfig{
			Stream: "s", Offset: wire.FromOffset(1500), Deliver: func(*Delivery) {}, Rewound: func(from wire.OffsetSpec) { rewound <- from },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		s.answerTo(wire.KeyStreamStats, func(f *fakeSession, q wire.Command) bool {
			f.send(&wire.StreamStatsResponse{Correlation: q.(*wire.StreamStats).Correlation, Code: wire.CodeOK,
				Stats: wire.StatsOf(wire.Stat{Name: wire.StatTimeline, Value: 2}, wire.Stat{Name: wire.StatForked, Value: 1})})
			return true
		})
		s.answerTo(wire.KeyStoreOffset, func(f *fakeSession, _ wire.Command) bool { return f.drop() })
		for range 2 {
			_ = c.StoreOffset("app", 1499)
			time.Sleep(time.Second)
		}
		from := receive(t, rewound, "rewind")
		if asked := s.commands(wire.KeySubscribe)[1].(*wire.Subscribe).Offset; asked != from || from.Type != wire.OffsetFirst {
			t.Errorf("it reports %+v, and subscribes at %+v", from, asked)
		}
		if n := len(s.commands(wire.KeyStoreOffset)); n != 1 {
			t.Errorf("the old position was sent %d times", n)
		}
	})
}
