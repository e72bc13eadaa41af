package peers

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/wire"
)

// survivalChartName is the file beside the page.
const survivalChartName = "survival.svg"

// A survivalCurve has the messages that a broker's stream held at the end of each second.
type survivalCurve struct {
	broker string
	left   []float64
}

// survival runs `millrace bench tracking --survival`. It counts messages and measures no time, so one round is enough,
// and both brokers run at once.
func survival(t *testing.T, run *run, into *result) {
	l := bench.Survival()
	l.Publish.Time = scaled(l.Publish.Time)
	var plays []func()
	for _, s := range into.subjects() {
		r := run.newRound(t, s)
		defer r.limitTime(l.Publish.Time + time.Minute)()
		into.rounds[s] = []measurements{r.measurements}
		runner := r.newRunner(1, l.Arguments())
		runner.Server = &bench.Process{} // watches nothing
		curve, conn := &survivalCurve{broker: s.name}, r.dial(r.addrs[0])
		run.survivors = append(run.survivors, curve)
		store := func() {
			result, err := runner.Tracking(r.ctx, l)
			if err != nil {
				t.Errorf("%s: %v", s.name, err)
				return
			}
			r.measurements[rate] = result.StoresPerSecond
			r.measurements[messagesLeft] = 100 * float64(result.Readable) / float64(result.Published)
		}
		watch := func() {
			for seconds := time.Tick(time.Second); len(curve.left) < int(l.Publish.Time.Seconds()); {
				<-seconds
				stats, err := conn.Stats(r.ctx, runner.Streams[0])
				if err != nil {
					t.Errorf("%s: %v", s.name, err)
					return
				}
				left := 0.0
				if first := stats[wire.StatFirstChunkID]; first >= 0 {
					left = max(0, float64(l.Fill)-float64(first))
				}
				curve.left = append(curve.left, left)
			}
		}
		plays = append(plays, store, watch)
	}
	var running sync.WaitGroup
	for _, play := range plays {
		running.Go(play)
	}
	running.Wait()
}

// survivalChart draws Millrace's curve and a peer's.
func survivalChart(curves []*survivalCurve) string {
	const left, right, top, bottom = 70, 790, 44, 204
	all, seconds := float64(bench.Survival().Fill), max(1, len(curves[0].left))
	x := func(second int) float64 { return left + float64((right-left)*second)/float64(seconds) }
	y := func(messages float64) int { return bottom - int((bottom-top)*messages/all) }
	svg := newDrawing(bottom + 32)
	svg.text(12, 22, "start", "Messages left in the stream while consumers store offsets")
	for _, messages := range []float64{0, all / 2, all} {
		svg.text(left-8, y(messages)+4, "end", number(messages))
		fmt.Fprintf(svg, `<path d="M%d %dH%d" stroke="#d1d9e0"/>`+"\n", left, y(messages), right)
	}
	for second := 0; second <= seconds; second += 5 {
		svg.text(x(second), bottom+20, "middle", fmt.Sprint(second, " s"))
	}
	for i, c := range curves {
		var path strings.Builder
		last := all
		for second, messages := range c.left {
			fmt.Fprintf(&path, "H%.0fV%d", x(second+1), y(messages))
			last = messages
		}
		style := []string{`stroke="` + ourColour + `"`, `stroke="` + peerColour + `" stroke-dasharray="8 4"`}[i]
		fmt.Fprintf(svg, `<path d="M%d %d%s" fill="none" stroke-width="3" %s/>`+"\n", left, top, &path, style)
		svg.text(right+8, y(last)+4, "start", c.broker+": "+number(last))
	}
	return svg.finish()
}

func TestSurvivalChart_stepsDownWhereMessagesGo(t *testing.T) {
	svg := survivalChart([]*survivalCurve{{"ours", []float64{10_000, 10_000}}, {"theirs", []float64{5000, 0}}})
	for _, want := range []string{"M70 44H430V44H790V44", "M70 44H430V124H790V204", "ours: 10000", "theirs: 0"} {
		if !strings.Contains(svg, want) {
			t.Errorf("the chart lacks %q:\n%s", want, svg)
		}
	}
}
