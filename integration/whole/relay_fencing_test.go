package whole

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
)

// outputChunks counts the committed chunks of all partitions, including those without messages.
func (r *pairRelay) outputChunks() (chunks int) {
	for i := range r.keys {
		var partition admin.Stream
		if failure := r.get(r.machine(1), fmt.Sprint("/api/v1/streams/%2F/out-", i), &partition); failure != "" {
			r.fail("%s", failure)
		}
		chunks += int(partition.CommittedLSN)
	}
	return chunks
}

// A declaration that writes a chunk holds its shared connection for a sync, so on a slow disk the others queue up.
// Syncs take no virtual time, so this counts the chunks. Each publisher has one result, which needs at most one.
func TestRelay_declaresWithoutWriting(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		const width = 6
		r := s.newPairRelay(width, "")
		for range 2 {
			r.publishPairs()
			before := r.outputChunks()
			r.start()
			s.expectExact()
			if chunks := r.outputChunks() - before; chunks == 0 || chunks > width*width {
				s.fail("%d results have taken %d chunks", width*width, chunks)
			}
			r.expectConnections(2*width + 1)
			r.stop()
		}
	})
}

// A worker that returns from a freeze declares its names once more. Another program may take a name with a claim.
func TestRelay_takesItsNameBackAtOnce(t *testing.T) {
	ctx := context.Background()
	publisher := client.PublisherConfig{Stream: "out-0", Reference: "app::in-0"}
	for name, displace := range map[string]func(*relaySite){
		"claim": func(s *relaySite) {
			_, err := client.NewReliablePublisher(ctx, s.config(ctx, 0), client.Recovery{}, publisher)
			s.must(err)
		},
		"plain": func(s *relaySite) {
			conn, err := client.Dial(ctx, s.config(ctx, 0))
			s.must(err)
			_, err = conn.DeclarePublisher(ctx, publisher)
			s.must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runRelayTest(t, "n1", func(s *relaySite) {
				r := s.newPairRelay(1, "")
				r.publishPairs()
				r.start()
				s.expectExact()
				displace(s)
				r.publishPairs()
				began := time.Now()
				observer := s.open(ctx, 0, publisher.Reference)
				s.until("the second result is stored", func() bool {
					last, err := observer.LastPublishingID(ctx, publisher.Stream)
					return err == nil && last == 2
				})
				if took := time.Since(began); took > time.Second {
					s.fail("the displaced relay has paused for %s", took)
				}
				s.expectExact()
			})
		})
	}
}
