package cluster

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
)

// Large commands shorten the log long before their count would. A node that was away gets a snapshot, and one that
// restarts has lost nothing.
func TestLog_isShortenedByBytes(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		leader := leaderOf(t, sites)
		away := others(sites, leader)[0]
		restarted := others(sites, leader)[1]
		away.stop()
		const rounds, megabyte = 22, 1 << 20
		for round := range rounds {
			join := &catalog.JoinLedGroup{
				Join: catalog.JoinKafkaGroup{VHost: "/", Group: "app", New: true, Consumer: catalog.KafkaConsumer{ID: "a", SessionMS: 600_000, RebalanceMS: 600_000}},
				Type: "sr", Protocols: []catalog.LedProtocol{{Name: "v0", Metadata: bytes.Repeat([]byte{byte(round)}, 5*megabyte/4)}},
			}
			if err := leader.raft.Do(within(t), join); err != nil {
				t.Fatal(err)
			}
		}
		for _, s := range []*site{leader, restarted} {
			until(t, "the log is short", func() bool { return logBytes(s.raft.Store().Logs) < 24*megabyte })
		}
		restarted.stop()
		for _, s := range []*site{restarted, away} {
			s.start(Joins{})
			until(t, "the node has the last join", func() bool {
				m, known := s.View().KafkaMember(catalog.KafkaMemberRef{VHost: "/", Group: "app", ID: "a"})
				return known && m.Protocols[0].Metadata[0] == rounds-1
			})
		}
	})
}

func logBytes(log raft.LogStore) (bytes int) {
	var entry raft.Log
	for index, _ := log.LastIndex(); log.GetLog(index, &entry) == nil; index-- {
		bytes += len(entry.Data)
	}
	return bytes
}
