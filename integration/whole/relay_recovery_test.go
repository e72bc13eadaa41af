package whole

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
)

// restoreAll forks the three streams, and loses nothing.
func (s *relaySite) restoreAll() {
	s.command("backup b", "super delete in --yes", "super delete out --yes", "stream delete app-inputs --yes", "restore b")
}

// The record ends up ahead of the output or behind it, and forks follow each other, also within a redo.
func TestRelay_checkpointsThroughRandomRestores(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprintf("%02d", seed), func(t *testing.T) {
			runRelayTest(t, "n1", func(s *relaySite) {
				random := rand.New(rand.NewPCG(seed, 0))
				s.rareKeys = true
				s.relayAll(30)
				s.command("backup b0")
				backups, sinceFork := 1, 0
				for step := range 16 {
					backup := random.IntN(backups)
					restore := fmt.Sprintf("restore b%d --only ", backup)
					switch random.IntN(7) {
					case 0, 1:
						s.command(fmt.Sprint("backup b", backups))
						backups++
					case 2, 3:
						s.command("super delete out --yes", restore+"out")
					case 4:
						if backup >= sinceFork { // a record from before the input's fork stops the relay
							s.command("stream delete app-inputs --yes", restore+"app-inputs")
						}
					case 5:
						s.command("super delete out --yes", "super create out --partitions 3")
					case 6:
						sinceFork = backups + 1
						s.command(fmt.Sprint("backup all", step), "super delete in --yes", "super delete out --yes", "stream delete app-inputs --yes", fmt.Sprint("restore all", step))
					}
					s.publish(random.IntN(60))
					w := s.startWorker()
					time.Sleep(time.Duration(random.IntN(800)) * time.Millisecond)
					if random.IntN(2) == 0 {
						w.kill()
					}
					w.signal()
					if err := s.end(w); errors.Is(err, client.ErrRelayUnsafe) {
						s.fail("%v", err)
					}
				}
				s.relayAll(10)
			})
		})
	}
}

func TestRelay_losslessRestoresAfterANewPrefix(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		s.relayAll(100)
		s.options.Prefix = "v2"
		for _, inputs := range []int{0, 300, 0} {
			s.relayAll(inputs)
			s.restoreAll()
			if calls := s.relayAll(10); calls != 10 {
				s.fail("a restore that has lost nothing has made %d calls for 10 inputs", calls)
			}
		}
	})
}

// The new prefix has no result, so its own checkpoints show no loss.
func TestRelay_stopsAtAnEarlierPrefixesLoss(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		s.relayAll(20)
		s.command("backup early")
		s.relayAll(20)
		for _, prefix := range []string{"v2", "v3"} {
			s.options.Prefix = prefix
			s.relayAll(0)
		}
		s.command("super delete out --yes", "restore early --only out")
		for range 2 {
			s.expectUnsafe(s.startWorker(), "RelayOptions.AcceptEarlierLoss")
		}
		s.giveUp(21, 40)
		s.options.AcceptEarlierLoss = true
		s.relayAll(0)

		s.log.say("an accepted loss stops it no more")
		s.options.AcceptEarlierLoss = false
		s.restoreAll()
		s.relayAll(10)
	})
}

// The earlier prefix's checkpoints stay ahead of the output for ever.
func TestRelay_ignoresALossBeforeItsPrefix(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		s.relayAll(20)
		s.command("backup early")
		s.relayAll(20)
		s.command("super delete out --yes", "restore early --only out")
		s.giveUp(21, 40)
		s.options.Prefix = "v2"
		s.relayAll(0)
		s.restoreAll()
		s.relayAll(10)
	})
}

// giveUp expects no results for a range of inputs.
func (s *relaySite) giveUp(first, last int) {
	for input := first; input <= last; input++ {
		s.want[input] = false
	}
}

// The worker is killed, so only the checkpoint of each minute shows that the quiet partition has lost nothing.
func TestRelay_redoesNothingForAQuietPartition(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		s.rareKeys = true
		s.relayAll(200)
		s.rareKeys = false
		s.bad.Store(250)
		s.publish(300)
		s.skipBad()
		w := s.startWorker()
		time.Sleep(65 * time.Second)
		w.kill()
		s.must(s.open(context.Background(), 0, "").Publish(context.Background(), "app-inputs", client.Message{Body: []byte(`{"publisher":"app::in-0","next":`)}))
		s.restoreAll()
		if calls := s.relayAll(10); calls != 10 {
			s.fail("a restore that has lost nothing has made %d calls for 10 inputs", calls)
		}
	})
}

func TestRelay_saysThatARewindStoresNothing(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		const advice = "a replay needs a new RelayOptions.Prefix"
		s.relayAll(20)
		s.relayAll(20)
		if s.said.has(advice) {
			s.fail("a clean restart warns of a replay")
		}
		s.command("tracking set in-1 app 4 --yes")
		s.relayAll(0)
		if !s.said.has(advice, "stream=in-1", "first=5 last=") {
			s.fail("the relay has dropped results in silence")
		}
	})
}

func TestRelay_stopsAtAGrownOutputWithoutItsRecord(t *testing.T) {
	for name, wayOut := range map[string]func(*relaySite){
		"record": func(s *relaySite) { s.command("stream delete app-inputs --yes", "restore b --only app-inputs") },
		"prefix": func(s *relaySite) { s.options.Prefix = "new" },
	} {
		t.Run(name, func(t *testing.T) {
			runRelayTest(t, "n1", func(s *relaySite) {
				s.rareKeys = true
				s.relayAll(200)
				s.command("stream grow out --partitions 5 --accept publisher --yes")
				s.restoreAll()
				s.command("stream delete app-inputs --yes")
				for range 2 {
					s.expectUnsafe(s.startWorker(), `restore "app-inputs"`)
				}
				wayOut(s)
				s.relayAll(20)
			})
		})
	}
}

// Without the record, a last partition that never had a result looks like an added one.
func TestRelay_acceptsAQuietLastPartition(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		s.relayAll(50)
		s.restoreAll()
		s.command("stream delete app-inputs --yes")
		s.expectUnsafe(s.startWorker(), "RelayOptions.AcceptEarlierLoss")
		s.options.AcceptEarlierLoss = true
		s.relayAll(20)
		if !s.said.has("stores results twice") {
			s.fail("the relay has not named the risk")
		}
	})
}

// The worker is killed before its next checkpoint, so the relay goes back although nothing is lost.
func TestRelay_warnsOnlyOfALossThatItSees(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		s.relayAll(20)
		s.options.Prefix = "v2"
		s.relayAll(20)
		s.publish(600)
		w := s.startWorker()
		s.until("the worker is in its third batches", func() bool { return w.calls.Load() > 450 })
		w.kill()
		s.restoreAll()
		s.said.lines.Clear()
		s.relayAll(10)
		for _, text := range []string{"goes back", "can check an earlier prefix", "has later results"} {
			if s.said.has("level=WARN", text) || !s.said.has("level=INFO", text) {
				s.fail("after a restore that has lost nothing, %q is missing or is a warning", text)
			}
		}

		s.command("super delete out --yes", "restore b --only out")
		s.relayAll(0)
		if !s.said.has("level=WARN", "goes back") {
			s.fail("the relay has not warned of lost results")
		}
	})
}
