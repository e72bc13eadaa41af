package speed

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/mirror"
)

var (
	standbyRounds  = flag.Int("standby", 0, "run TestStandby with so many rounds for one stream")
	standbyStreams = flag.Int("standby-streams", 1000, "the streams of TestStandby's lag and switch")
)

// TestStandby measures mirrors of another cluster over a link with a delay or a low rate, and prints each ratio
// beside its goal. A miss does not fail the test.
func TestStandby(t *testing.T) {
	if *standbyRounds == 0 {
		t.Skip("make bench OF=standby runs this test")
	}
	t.Run("one stream", measureOneMirror)
	t.Run("slow link", measureSlowLink)
	t.Run("many streams", func(t *testing.T) {
		nearLag, nearPause := measureManyMirrors(t, 0)
		farLag, farPause := measureManyMirrors(t, 80*time.Millisecond)
		compare := func(what string, far, near float64) {
			what = fmt.Sprintf("%s of %d streams at 80 ms, to twice that without delay plus 1 s", what, *standbyStreams)
			printRatio(t, what, []float64{far / (2*near + 1)}, "≤", 1, fmt.Sprintf("%.2f and %.2f s", far, near))
		}
		compare("lag", farLag, nearLag)
		compare("pause in a switch", farPause, nearPause)
	})
}

// sites is a source, and a standby that reaches it over a link.
type sites struct {
	source, standby rig.Site
	link            harness.Link
	create          string // the command for the feed "dr"
}

func startSites(t *testing.T) *sites {
	s := &sites{source: rig.Site{T: t, Node: harness.Start(t)}, standby: rig.Site{T: t, Node: harness.Start(t)}}
	s.source.Run("user add mover --tags administrator")
	s.create = "mirror create dr --from-http http://mover@" + s.link.Proxy(t, strings.TrimPrefix(s.source.HTTP, "http://"))
	return s
}

// progress returns the messages that the standby has stored, and the highest lag in seconds.
func (s *sites) progress() (messages int, lag float64) {
	for _, m := range rig.GetJSON[mirror.Report](s.standby.T, s.standby.Node, mirror.Path).Mirrors {
		messages += int(m.Next)
		lag = max(lag, m.LagSeconds)
	}
	return messages, lag
}

func measureOneMirror(t *testing.T) {
	const backlogBytes = 512 << 20
	s := startSites(t)
	backlog := brokerOf(t, []*harness.Node{s.source.Node}).newStream("backlog")
	backlog.fill(largeBurst, backlogBytes)
	rate := func(roundTrip time.Duration) func() float64 {
		return func() float64 {
			s.link.SetRoundTrip(roundTrip)
			s.standby.Run(s.create)
			before, _ := s.progress()
			began := time.Now()
			s.standby.Await("backlog", "", uint64(backlog.messages))
			seconds := time.Since(began).Seconds()
			s.standby.Run("mirror delete dr")
			s.standby.Run("stream delete backlog --yes --now")
			return float64((backlog.messages-before)*largeBurst.size) / 1e6 / seconds
		}
	}
	far, near, ratios := inTurn(*standbyRounds, rate(40*time.Millisecond), rate(0))
	printRatio(t, "one stream at 40 ms, to no delay", ratios, "≥", 0.5, fmt.Sprintf("%.0f and %.0f MB/s", Median(far), Median(near)))
}

func measureSlowLink(t *testing.T) {
	const bytesPerSecond, length = 6_000_000 / 8, 20 * time.Second
	s, frame := startSites(t), burst{frames: 1, frameMessages: 100, size: 1000}
	for i := range 8 {
		brokerOf(t, []*harness.Node{s.source.Node}).newStream(fmt.Sprint("s", i)).fill(frame, 8<<20)
	}
	s.link.SetRate(bytesPerSecond)
	s.link.SetRoundTrip(40 * time.Millisecond)
	s.standby.Run(s.create)
	time.Sleep(length)
	messages, _ := s.progress()
	_, carried := s.link.Carried()
	stored := float64(messages * frame.size)
	printRatio(t, "stored by 8 mirrors on 6 Mbit/s, to what the link has carried", []float64{stored / float64(carried)}, "≥", 0.8,
		fmt.Sprintf("%.1f and %.1f MB in %v", stored/1e6, float64(carried)/1e6, length))
}

// measureManyMirrors returns the median lag of the slowest mirror, and the time from the first demotion to the
// end of a switch. Each stream gets a message a second.
func measureManyMirrors(t *testing.T, roundTrip time.Duration) (lag, pause float64) {
	const publishersOfAConnection, warmUp, samples = 250, 3 * time.Second, 12
	s := startSites(t)
	defer s.source.Kill()
	defer s.standby.Kill()
	var conn *client.Conn
	var publishers []*client.Publisher
	for i := range *standbyStreams {
		if i%publishersOfAConnection == 0 {
			conn = s.source.Connect()
		}
		check(t, conn.Create(t.Context(), fmt.Sprint("s", i), nil))
		p, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: fmt.Sprint("s", i)})
		check(t, err)
		publishers = append(publishers, p)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go publishEverySecond(ctx, publishers)
	s.link.SetRoundTrip(roundTrip)
	s.standby.Run(s.create)
	s.standby.Run("mirror status dr --wait")
	time.Sleep(warmUp)
	before, _ := s.progress()
	lags := make([]float64, samples)
	for i := range lags {
		time.Sleep(time.Second / 2)
		_, lags[i] = s.progress()
	}
	if after, _ := s.progress(); after-before < len(publishers) {
		t.Fatalf("only %d messages were copied during the measurement", after-before)
	}
	command := s.standby.StartCommand(t, nil, "mirror", "switch", "dr")
	rig.Within(t, "the first stream is demoted", time.Minute, func() bool {
		return rig.GetJSON[admin.Stream](t, s.source.Node, "/api/v1/streams/%2F/s0").Mirror
	})
	demoted := time.Now()
	stop()
	command.Wait(3 * time.Minute)
	command.Finish().Want(0)
	return Median(lags), time.Since(demoted).Seconds()
}

func publishEverySecond(ctx context.Context, publishers []*client.Publisher) {
	began, every := time.Now(), time.Second/time.Duration(len(publishers))
	for n := 0; wait.Sleep(ctx, time.Until(began.Add(time.Duration(n)*every))); n++ {
		p := publishers[n%len(publishers)]
		if _, err := p.Publish(make([]byte, 100)); err != nil || p.Flush() != nil {
			return
		}
	}
}
