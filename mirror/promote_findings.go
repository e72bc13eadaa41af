package mirror

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/shell"
)

// Promotion is the report of a promotion, which makes mirrors writable, or of a switch, which
// first makes their source read-only.
type Promotion struct {
	// Streams is empty if the promotion is refused.
	Streams  []Outcome `json:"streams"`
	Findings []Finding `json:"findings"`
	// ComparedAt is the time of the oldest comparison that the findings rest on. They don't cover what
	// the source has done since. It is zero if there was none.
	ComparedAt time.Time `json:"compared_at,omitzero"`
}

// The types of a promotion's findings. A Finding is something that an application would notice afterwards.
type (
	Finding  = admin.Finding
	Kind     = admin.FindingKind
	Severity = admin.Severity
)

// The kinds.
const (
	KindLeftOut   Kind = "left-out"  // something of the source has no copy
	KindMessages  Kind = "messages"  // a mirror lacks new messages, or can't be compared
	KindSkipped   Kind = "skipped"   // a mirror has skipped messages that its source has again
	KindChanging  Kind = "changing"  // the source has changed during the audit
	KindRetention Kind = "retention" // old messages are missing or will go, or a limit differs
	KindOffsets   Kind = "offsets"
	KindRoutes    Kind = "routes"
	KindRights    Kind = "rights"
	KindPublisher Kind = "publisher"
	KindWritable  Kind = "writable"           // the source is not demoted
	KindReplicas  Kind = "replicas"           // a mirror has fewer than its source
	KindCompact   Kind = admin.FindingCompact // a compact topic may lack keys
	KindNoGap     Kind = "no-gap"             // such a topic needs an offset gap, so nothing accepts it
	KindUnknown   Kind = "unknown"            // something could not be compared
)

// Acceptable are the kinds that Request.Accept may name.
var Acceptable = []Kind{KindLeftOut, KindOffsets, KindRoutes, KindRights, KindPublisher, KindWritable, KindCompact}

// The severities. A finding refuses the promotion if messages would be lost, applications locked out,
// or revoked rights kept.
const (
	Refuses  = admin.Refuses
	Accepted = admin.Accepted
	Noted    = admin.Noted
)

// findingList collects the findings of an audit.
type findingList []Finding

func qualifiedNameOf(s *catalog.Stream) qualifiedName { return qualifiedName{s.VHost, s.Name} }

func (l *findingList) add(severity Severity, kind Kind, at qualifiedName, format string, args ...any) {
	*l = append(*l, Finding{Kind: kind, Severity: severity, VHost: at.vhost, Stream: at.name, Text: fmt.Sprintf(format, args...)})
}

func refusesIf(harmful bool) Severity {
	if harmful {
		return Refuses
	}
	return Noted
}

// acceptQuery adds what the parameter accept names. The nodes to which the request may go on get only its fields.
func (q *Request) acceptQuery(r *admin.Request) {
	q.ShortenRetention = q.ShortenRetention || r.Accepts(KindRetention)
	q.AcceptGap = q.AcceptGap || r.Accepts(admin.FindingGap)
	for _, kind := range Acceptable {
		if r.Accepts(kind) {
			q.Accept = append(q.Accept, kind)
		}
	}
}

// acceptance returns the flag that accepts a kind, and whether the request has it.
func (q *Request) acceptance(kind Kind) (flag string, given bool) {
	switch {
	case kind == KindRetention:
		return "--shorten-retention", q.ShortenRetention
	case kind == KindNoGap:
		return "", false
	case slices.Contains(Acceptable, kind):
		return shell.Words("--accept", kind), slices.Contains(q.Accept, kind)
	}
	return "--force", false
}

// judged applies a request's flags, and sorts the findings that refuse to the front.
func (l findingList) judged(q *Request) []Finding {
	list := append([]Finding{}, l...)
	for i := range list {
		if f := &list[i]; f.Blocks() {
			flag, given := q.acceptance(f.Kind)
			forced := q.Force && f.Kind != KindCompact && f.Kind != KindNoGap // a lost key may be far older than the mirror's lag
			if given || forced {
				f.Severity = Accepted
			} else {
				f.Accept = flag
			}
		}
	}
	order := []Severity{Refuses, Accepted, Noted}
	slices.SortStableFunc(list, func(a, b Finding) int {
		return cmp.Or(slices.Index(order, a.Severity)-slices.Index(order, b.Severity), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Stream, b.Stream))
	})
	return list
}

// findingsMax bounds the findings of one kind and severity about definitions, so that they fit one
// answer between nodes.
const findingsMax = 1000

// bounded counts the findings beyond findingsMax, in place of listing them.
func (l findingList) bounded() (kept findingList) {
	counts := map[Finding]int{}
	var full []Finding
	for _, f := range l {
		class := Finding{Kind: f.Kind, Severity: f.Severity}
		counts[class]++
		if counts[class] <= findingsMax {
			kept = append(kept, f)
		} else if counts[class] == findingsMax+1 {
			full = append(full, class)
		}
	}
	for _, class := range full {
		kept.add(class.Severity, class.Kind, qualifiedName{}, "%d more findings of this kind are not listed", counts[class]-findingsMax)
	}
	return kept
}

// Refusal returns nil unless a finding refuses the promotion.
func (p *Promotion) Refusal() error {
	var reasons []string
	for _, f := range p.Findings {
		switch {
		case !f.Blocks():
		case f.Stream == "":
			reasons = append(reasons, f.Text)
		default:
			reasons = append(reasons, fmt.Sprintf("%q: %s", f.Stream, f.Text))
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return fmt.Errorf("%w: nothing was promoted: %s", catalog.ErrUnsafe, strings.Join(firstOf(reasons), "; "))
}

// firstOf shortens a list for a message.
func firstOf(list []string) []string {
	if more := len(list) - namedMax; more > 0 {
		return append(list[:namedMax:namedMax], fmt.Sprintf("and %d more", more))
	}
	return list
}

// quoted lists the first of some names.
func quoted(names []string) string {
	list := make([]string, len(names))
	for i, name := range names {
		list[i] = fmt.Sprintf("%q", name)
	}
	return strings.Join(firstOf(list), ", ")
}

func counted[N int | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
