package stream

import (
	"math/rand/v2"
	"testing"
	"time"
)

// floodClient publishes single messages in virtual time.
type floodClient struct {
	gap         time.Duration // between two messages, unless the client has to wait
	window      uint64        // so many messages stay unconfirmed
	perPauseMax int           // after so many messages, the client waits for the broker's next read

	flood     flood
	publisher publisher
	now       time.Duration
	isPaused  bool
}

// run returns the share of its own rate that the client has reached, and the share of the time that reads paused.
func (c *floodClient) run(span time.Duration) (rateShare, pausedShare float64) {
	var sending, paused time.Duration
	for end := c.now + span; c.now < end; {
		messages := 1
		if c.isPaused {
			messages = min(int(floodPause/c.gap), c.perPauseMax)
			paused += floodPause
			c.now += floodPause
		} else {
			c.now += c.gap
		}
		sending += time.Duration(messages) * c.gap
		published := c.publisher.published.Add(uint64(messages))
		c.publisher.confirmed.Store(published - min(published, c.window))
		c.isPaused = c.flood.add(&c.publisher, messages, c.now)
	}
	return sending.Seconds() / span.Seconds(), paused.Seconds() / span.Seconds()
}

func TestFlood_pausesOnlyAPublisherThatKeepsUp(t *testing.T) {
	const fast = 20 * time.Microsecond
	for name, row := range map[string]struct {
		client               *floodClient
		pausedMin, pausedMax float64
	}{
		"a fast flow":         {client: &floodClient{gap: fast, window: 1000, perPauseMax: 1000}, pausedMin: 0.98, pausedMax: 1},
		"20,000 a second":     {client: &floodClient{gap: 50 * time.Microsecond, window: 1000, perPauseMax: 1000}},
		"a lone publisher":    {client: &floodClient{gap: fast, window: 1, perPauseMax: 1}},
		"a window of 100":     {client: &floodClient{gap: fast, window: 100, perPauseMax: 100}},
		"a small send buffer": {client: &floodClient{gap: fast, window: 1000, perPauseMax: 17}, pausedMax: 0.02},
	} {
		if _, paused := row.client.run(10 * time.Second); paused < row.pausedMin || paused > row.pausedMax {
			t.Errorf("%s: reads paused for %.1f %% of the time", name, 100*paused)
		}
	}
}

func TestFlood_followsAClientThatChanges(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	c := floodClient{window: 1000}
	for range 40 {
		c.gap = time.Duration(5+random.IntN(35)) * time.Microsecond
		c.perPauseMax = 1 + random.IntN(150)
		c.run(5 * time.Second)
		rate, paused := c.run(3 * time.Second)
		if rate < 0.9 {
			t.Errorf("a message every %v, at most %d in a pause: %.2f of its rate", c.gap, c.perPauseMax, rate)
		}
		if keepsUp := c.perPauseMax >= int(floodPause/c.gap); keepsUp && paused < 0.9 {
			t.Errorf("a message every %v: reads paused for only %.2f of the time", c.gap, paused)
		}
	}
}

func TestFlood_neverBeginsBesideAConsumer(t *testing.T) {
	c := floodClient{gap: 10 * time.Microsecond, window: 1000, perPauseMax: 1000}
	for credit := range 100 {
		c.flood.end()
		if _, paused := c.run(7 * time.Millisecond); paused > 0 {
			t.Fatalf("reads paused after credit %d", credit)
		}
	}
}

func TestFlood_backsOffAcrossInterruptions(t *testing.T) {
	for name, interrupt := range map[string]func(*floodClient){
		"another publisher": func(c *floodClient) { c.flood.add(new(publisher), 1, c.now) },
		"a request":         func(c *floodClient) { c.flood.end() },
	} {
		for turn := 12 * time.Millisecond; turn < 60*time.Millisecond; turn += 7 * time.Millisecond {
			c := floodClient{gap: 10 * time.Microsecond, window: 1000, perPauseMax: 17}
			const turns = 300
			var rates float64
			for range turns {
				interrupt(&c)
				c.isPaused = false
				rate, _ := c.run(turn)
				rates += rate
			}
			if rates/turns < 0.95 {
				t.Errorf("%s every %v: the publisher has %.2f of its rate", name, turn, rates/turns)
			}
		}
	}
}

func TestFlood_countsNoFailedMessageAsUnconfirmed(t *testing.T) {
	c := floodClient{gap: 20 * time.Microsecond, window: 1100, perPauseMax: 100}
	c.publisher.published.Store(1000)
	c.publisher.errored.Store(1000) // these are never confirmed
	if _, paused := c.run(time.Second); paused > 0 {
		t.Error("reads paused for a window of 100")
	}
}
