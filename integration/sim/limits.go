package sim

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// limitsEvery is how often a seed has an operator who changes limits and policies, and trims.
const limitsEvery = 8

// limit is a stream's retention. A zero field sets no limit.
type limit struct {
	bytes int64
	age   time.Duration
}

func limitOf(c *catalog.Stream) limit {
	s := hosting.Settings(c.InForce(), &config.Tracking{})
	return limit{s.RetainBytes, s.RetainAge}
}

// drawLimits makes a run in which only the operator's commands delete messages. The clocks are
// right, and no disk hangs, so a replica acts on new limits within moments.
func (w *World) drawLimits() {
	o := &w.opts
	w.previews = &previews{w: w, of: map[*stream]*streamPreviews{}}
	o.settings.RetainBytes = 0
	o.clockEvery = 0
	o.hangEvery = 0
	o.bodyMax = 3000
	o.length = max(o.length, 8*second)
	o.limitEvery = w.between(100*millisecond, 600*millisecond)
	o.restEvery = w.between(3*second, 5*second)
}

// rest stops all publishers for so long that their last messages can grow old.
func (wl *workload) rest() { wl.restsUntil = wl.w.now + wl.w.between(2*second, 4*second) }

// settings returns what a node's replica is to use.
func (h *host) settings(c *catalog.Stream) replication.Settings {
	w := h.n.w
	s := w.streamOf(c.Incarnation)
	settings := s.settings.Settings
	if w.previews != nil {
		l := limitOf(c)
		settings.RetainBytes = l.bytes
		settings.RetainAge = l.age
		settings.Log.MaxAge = l.age
		settings.Trim = retention.Trim(c.Trim)
		w.previews.used(h.n, s, l)
	}
	return settings
}

// limitOne sets a limit, changes a policy, or trims.
func (op *operators) limitOne() {
	w := op.w
	n := w.anyNode()
	s := w.anyStream()
	if !n.up || n.dead || !n.entered {
		return
	}
	switch w.rng.IntN(4) {
	case 0:
		op.trim(n, s)
	case 1:
		op.changeLimits(n, s, op.drawPolicy(s))
	default:
		op.changeLimits(n, s, op.drawSetting(s))
	}
}

func (op *operators) drawLimit() (key, value string) {
	if op.w.chance(500) {
		return "max-age", fmt.Sprint(op.w.between(1, 2), "s")
	}
	return "max-length-bytes", fmt.Sprint(op.w.between(10_000, 400_000))
}

func (op *operators) drawSetting(s *stream) catalog.Body {
	key, value := op.drawLimit()
	values := []string{value, value, "", catalog.Default}
	change, err := catalog.ParseRetention(map[string]string{key: values[op.w.rng.IntN(len(values))]})
	if err != nil {
		panic(err)
	}
	return &catalog.SetRetention{VHost: "/", Name: s.name, Incarnation: s.inc, Change: change}
}

func (op *operators) drawPolicy(s *stream) catalog.Body {
	name := catalog.PolicyName{Name: s.name, Operator: op.w.chance(300)}
	if op.w.chance(500) {
		return &catalog.ChangePolicies{VHost: "/", Delete: []catalog.PolicyName{name}, Shorten: true}
	}
	key, value := op.drawLimit()
	if key == "max-age" {
		value = `"` + value + `"`
	}
	policy := catalog.Policy{PolicyName: name, Pattern: "^" + s.name + "$", ApplyTo: "streams", Definition: fmt.Sprintf(`{%q:%s}`, key, value)}
	return &catalog.ChangePolicies{VHost: "/", Set: []catalog.Policy{policy}, Shorten: true}
}

// changeLimits tries a command on a node's view, has the leader say what the new limits delete,
// and accepts that.
func (op *operators) changeLimits(n *node, s *stream, body catalog.Body) {
	after, result, _ := n.view.Do(catalog.Command{Body: body})
	if result.Err() != nil {
		return
	}
	c, ok := after.Incarnation(s.inc)
	if !ok {
		return
	}
	l := limitOf(c)
	op.dryRun(n, s, replication.RetentionQuery{Bytes: &l.bytes, Age: &l.age}, func(report *replication.RetentionReport) {
		keeps := report.First
		for _, u := range report.Units {
			if u.Goes() || u.GoesLater() {
				keeps = max(keeps, u.NextOffset)
			}
		}
		op.w.log("limit", "s%d to %+v, keeps %d", s.index, l, keeps)
		op.w.previews.accept(s, keeps, &l)
		op.propose(n, body)
	})
}

func (op *operators) trim(n *node, s *stream) {
	before := chunk.Offset(op.w.between(0, int64(len(s.ghost.uids))))
	op.dryRun(n, s, replication.RetentionQuery{}, func(report *replication.RetentionReport) {
		trim, units := retention.TrimUnits(report.Units, before, chunk.Timestamp(report.Now.UnixMilli()))
		if units > 0 {
			op.w.log("trim", "s%d before %d, keeps %d", s.index, before, trim.Before)
			op.w.reach(markTrimmed)
			op.w.previews.accept(s, min(before, trim.Before), nil)
			op.propose(n, &catalog.TrimStream{Stream: s.inc, Trim: catalog.Trim(trim)})
		}
	})
}

// dryRun asks the replica that a node takes for the leader. The operator gives up without an
// answer, and after the warning that this replica does not lead.
func (op *operators) dryRun(n *node, s *stream, query replication.RetentionQuery, then func(*replication.RetentionReport)) {
	w := op.w
	c, ok := n.view.Incarnation(s.inc)
	if !ok || !c.Led() {
		return
	}
	leader := w.node(c.Leader.Node)
	life := n.life
	replica, _, _ := leader.replica(s)
	if replica == nil || leader != n && !w.reaches(n, leader) {
		return
	}
	replica.Retention(query, func(report *replication.RetentionReport, err error) {
		if err == nil && report.Leads && n.lives(life) && !w.calm {
			then(report)
		}
	})
}
