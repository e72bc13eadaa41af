package stream

import (
	"cmp"
	"time"
)

const (
	// A flood has more than one message in floodGap, each in a frame of its own of at most floodFrameBytesMax.
	floodGap           = 45 * time.Microsecond
	floodFrameBytesMax = 2 << 10
	// floodWindowMin is how many messages the publisher must once have had unconfirmed. A pause would fill a smaller window.
	floodWindowMin = 128
	// floodPause separates the reads of a flood. Each read leads to a write, a sync and a confirm, so a longer pause
	// saves more CPU time, and adds more latency. Go's timers end it up to a millisecond late.
	floodPause = 1500 * time.Microsecond
	// floodSampleTime is the time between two decisions.
	floodSampleTime = 10 * time.Millisecond
	// After floodSamplesMax samples with pauses comes one without, because the publisher's own rate may have changed.
	floodSamplesMax = 100
	// With pauses, a publisher must reach floodRatePercentMin of the rate that it had without them.
	floodRatePercentMin = 95
	// floodLeadMax lets a publisher that keeps up stop for a moment, such as for its garbage collector.
	floodLeadMax = 10 * time.Millisecond
	// floodBackoffMax lets the retries cost a publisher that can't keep up about 1 % of its time.
	floodBackoffMax = time.Second
)

// flood decides whether a connection should pause before its next read.
//
// A flood is a fast flow of one publisher's messages, each in a frame of its own. If the broker reads each frame as
// it arrives, waking up for it costs more than handling it. A short pause lets one read take dozens of frames.
//
// But a pause slows down a client that waits for the broker meanwhile. So any other frame ends a flood: it may be a
// credit, a request or another publisher's only message. The publisher itself may wait too, for confirms if its
// window is full, or for TCP's acknowledgements if its send buffer is small. The broker sees neither, so it
// compares the publisher's rates with and without pauses, and backs off if the publisher falls behind.
//
// The zero value is ready. Only the session's reader goroutine uses it.
type flood struct {
	publisher *publisher
	hasWindow bool // the publisher has reached floodWindowMin
	sample    floodSample
	// unpausedGap is a moving average of the time between two messages, in fast samples without pauses.
	unpausedGap time.Duration

	samplesLeft int           // reads pause unless this is 0
	lead        time.Duration // by how much the publisher is ahead of floodRatePercentMin

	// The backoff belongs to the connection, or publishers that take turns would pay for a retry in each turn.
	backoff     time.Duration // grows each time that pauses have made the client wait, and shrinks while they don't
	backoffLeft time.Duration
}

// floodSample describes the frames of about floodSampleTime.
type floodSample struct {
	began    time.Duration
	messages int
	isMixed  bool // another frame was among them
}

// add records a small frame of one message, with the messages that were joined to it, and reports whether to pause.
func (f *flood) add(p *publisher, messages int, now time.Duration) (pause bool) {
	if p != f.publisher {
		f.end()
		*f = flood{publisher: p, sample: floodSample{began: now}, backoff: f.backoff, backoffLeft: f.backoffLeft}
	}
	// A refused message counts as errored but not as published. That lowers the result, which can only prevent pauses.
	unconfirmed := int64(p.published.Load() - p.confirmed.Load() - p.errored.Load())
	f.hasWindow = f.hasWindow || unconfirmed >= floodWindowMin
	f.sample.messages += messages
	if now-f.sample.began >= floodSampleTime {
		if f.samplesLeft > 0 {
			f.judgePaused(now)
		} else {
			f.judgeUnpaused(now)
		}
		f.sample = floodSample{began: now}
	}
	return f.samplesLeft > 0
}

// end records a frame that is no part of a flood.
func (f *flood) end() {
	if f.samplesLeft > 0 {
		f.backOff()
	}
	f.sample.isMixed = true
}

// backOff ends pauses that have made the client wait.
func (f *flood) backOff() {
	f.samplesLeft = 0
	f.backoffLeft = f.backoff
	f.backoff = min(2*f.backoff+floodSampleTime, floodBackoffMax)
}

// gap returns the average time between two messages.
func (s *floodSample) gap(now time.Duration) time.Duration {
	return (now - s.began) / time.Duration(s.messages)
}

// judgeUnpaused begins the pauses after a fast sample.
func (f *flood) judgeUnpaused(now time.Duration) {
	f.backoffLeft = max(f.backoffLeft-(now-f.sample.began), 0)
	gap := f.sample.gap(now)
	if gap >= floodGap || f.sample.isMixed {
		return
	}
	f.unpausedGap = (3*cmp.Or(f.unpausedGap, gap) + gap) / 4
	if f.hasWindow && f.backoffLeft == 0 {
		f.samplesLeft = floodSamplesMax
		f.lead = floodPause // the sample may end before the messages of its last pause are counted
	}
}

// judgePaused ends the pauses if the publisher has fallen behind or become slow.
func (f *flood) judgePaused(now time.Duration) {
	allowed := time.Duration(f.sample.messages) * f.unpausedGap * 100 / floodRatePercentMin
	f.lead = min(f.lead+allowed-(now-f.sample.began), floodLeadMax)
	switch {
	case f.lead < 0:
		f.backOff()
	case f.sample.gap(now) >= floodGap:
		f.samplesLeft = 0
	default:
		f.samplesLeft--
		f.backoff -= f.backoff / 8
	}
}
