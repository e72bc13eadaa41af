package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/shell"
)

// This file has the protocol of the guards. A handler reports what it has found before it acts, and
// the parameter accept decides what follows:
//
//	request              a finding that blocks      a note
//	any other            412                        acts; header
//	?accept=THAT-KIND    acts; header, audit log    acts
//
// RabbitMQ's API is the exception, because its clients can't accept a finding. There a request without
// the parameter acts as if it had accepted all that block.
//
// The node that a user asks runs the guards, not the one to which it forwards. So the link carries no findings.

// A Finding is a consequence of a change that its caller may not expect.
type Finding struct {
	Kind     FindingKind `json:"kind"`
	Severity Severity    `json:"verdict"`
	VHost    string      `json:"vhost,omitempty"`
	Stream   string      `json:"stream,omitempty"`
	Text     string      `json:"text"`
	Remedy   string      `json:"remedy,omitempty"`
	// Accept is the flag with which the change goes on in spite of it.
	Accept string `json:"accept,omitempty"`
	// LiftHelps means that promoting with --lift-max-age would keep some of the messages that retention would
	// otherwise delete.
	LiftHelps bool `json:"lift_helps,omitempty"`
}

// FindingKind says what a Finding is about. Package mirror has further kinds.
type FindingKind string

// The kinds that block a change.
const (
	FindingConnected FindingKind = "connected" // a consumer would undo a change of its offset
	FindingLastNode  FindingKind = "last-node" // no node would serve clients
	FindingResume    FindingKind = "resume"    // a user would lose that tag
)

// The kinds that block, and that a field of their requests accepts too.
const (
	FindingRetention FindingKind = "retention" // streams would keep less
	FindingGap       FindingKind = "gap"       // a mirror would skip messages
	FindingLoss      FindingKind = "loss"      // readers would skip what the bucket has lost
	FindingTakeOver  FindingKind = "take-over" // another cluster has taken the bucket's folder over
)

// The kinds that block new partitions. A promotion has them too.
const (
	FindingPublisher FindingKind = "publisher" // deduplication would fail
	FindingRights    FindingKind = "rights"    // a user's permissions would not suffice
)

// FindingCompact blocks a change after which a compact topic's readers may miss a key's last value.
const FindingCompact FindingKind = "compact"

// The kinds of notes.
const (
	FindingBeyondEnd FindingKind = "beyond-end"       // a consumer will skip new messages
	FindingNewName   FindingKind = "new-name"         // a consumer name may be mistyped
	FindingPartition FindingKind = "partition"        // a change of one partition affects its super stream
	FindingSettings  FindingKind = "settings"         // partitions differ in retention or tiered storage
	FindingRewind    FindingKind = "rewind"           // consumers may be ahead of a recovered stream
	FindingUndelete  FindingKind = "undelete"         // deleted streams would be lost for good
	FindingFile      FindingKind = "definitions-file" // a start may undo the change
	FindingFeed      FindingKind = "feed"             // a feed will undo the change
	FindingKafka     FindingKind = "kafka"            // Kafka's tools will misread an offset gap, or can't use a name
	FindingReplace   FindingKind = "replace"          // a value replaces another one
	FindingCapped    FindingKind = "capped"           // an operator policy allows less than the change asks for
	FindingPattern   FindingKind = "pattern"          // a permission names a topic, and misses its partitions
	FindingResult    FindingKind = "result"           // what will be in force; only in a dry run
)

// Severity says what a Finding does to a change. Its JSON key is "verdict".
type Severity string

// The severities.
const (
	Refuses  Severity = "refuses"
	Accepted Severity = "accepted" // it would refuse, but the request has accepted it
	Noted    Severity = "note"
)

// Blocks reports whether the finding refuses its change.
func (f Finding) Blocks() bool { return f.Severity == Refuses }

func blocking(kind FindingKind, remedy, format string, args ...any) Finding {
	return Finding{Kind: kind, Severity: Refuses, Text: fmt.Sprintf(format, args...), Remedy: remedy, Accept: shell.Words("--accept", kind)}
}

func note(kind FindingKind, format string, args ...any) Finding {
	return Finding{Kind: kind, Severity: Noted, Text: fmt.Sprintf(format, args...)}
}

func (f Finding) in(vhost, stream string) Finding {
	f.VHost = vhost
	f.Stream = stream
	return f
}

// Preview answers the dry run of a call that has no other result.
type Preview struct {
	DryRun   bool      `json:"dry_run"`
	Findings []Finding `json:"findings"`
}

var (
	errNotAccepted = errors.New("the request does not accept a finding")
	// errPreviewed ends the handler of a dry run. The server answers it with a Preview.
	errPreviewed = errors.New("the dry run has ended")
)

// notAccepted is an errNotAccepted with its findings.
type notAccepted []Finding

func (notAccepted) Unwrap() error { return errNotAccepted }

func (n notAccepted) Error() string {
	texts := make([]string, len(n))
	for i, f := range n {
		texts[i] = f.Text
	}
	return strings.Join(texts, "; ")
}

// AcceptedKinds lists the kinds in ?accept=. They may be unknown here, because the caller may be newer.
func (r *Request) AcceptedKinds() (kinds []FindingKind) {
	for _, list := range r.URL.Query()["accept"] {
		for kind := range strings.SplitSeq(list, ",") {
			kinds = append(kinds, FindingKind(kind))
		}
	}
	return kinds
}

// Accepts reports whether ?accept= names a kind.
func (r *Request) Accepts(kind FindingKind) bool { return slices.Contains(r.AcceptedKinds(), kind) }

// refuses reports whether a blocking finding of a kind stops the request.
func (r *Request) refuses(kind FindingKind) bool {
	isOurAPI := strings.HasPrefix(r.URL.Path, "/api/v1/") && !r.fromPeer
	guarded := isOurAPI || r.URL.Query().Has("accept")
	return guarded && !r.Accepts(kind)
}

// Report adds findings to the answer. If it returns an error, the handler must return it and change nothing.
// The findings must hold nothing that the user may not read.
func (r *Request) Report(findings ...Finding) error {
	var refusals notAccepted
	for _, f := range findings {
		switch {
		case f.Blocks() && r.refuses(f.Kind):
			refusals = append(refusals, f)
		case f.Blocks():
			f.Severity = Accepted
			r.addFinding(f)
		default:
			r.note(f)
		}
	}
	if refusals != nil {
		return refusals
	}
	return nil
}

// note is Report for findings that never block.
func (r *Request) note(notes ...Finding) {
	for _, f := range notes {
		if !r.Accepts(f.Kind) {
			r.addFinding(f)
		}
	}
}

// endDryRun returns an error if the handler has come as far as a dry run may.
func (r *Request) endDryRun() error {
	if r.DryRun {
		return errPreviewed
	}
	return nil
}

// conclude completes a handler's result: it answers a dry run, or records what a change has accepted.
func (r *Request) conclude(result any, err error) (any, error) {
	if errors.Is(err, errPreviewed) {
		return Preview{DryRun: true, Findings: orEmpty(r.findings)}, nil
	}
	for _, f := range r.findings {
		if f.Severity == Accepted && err == nil && !r.DryRun {
			r.Record(catalog.AuditEntry{Class: catalog.SettingEvent, Action: "went on despite a finding", VHost: f.VHost, Name: f.Stream, Details: string(f.Kind) + ": " + f.Text})
		}
	}
	return result, err
}

const (
	// FindingHeader holds one Finding as JSON, and may be repeated. Many released answers are empty or
	// arrays, and have no place for findings in their bodies.
	FindingHeader = "Millrace-Finding"
	// findingHeadersBytesMax keeps an answer's headers within the 4 KiB that nginx takes by default.
	findingHeadersBytesMax = 3 << 10
)

// addFinding shortens a text that does not fit the headers. Handlers report blocking findings first.
func (r *Request) addFinding(f Finding) {
	r.findings = append(r.findings, f)
	header := r.writer.Header()
	room := findingHeadersBytesMax - len(strings.Join(header.Values(FindingHeader), FindingHeader+": \r\n"))
	for text := []rune(f.Text); len(text) > 0; f.Text = string(text) + "…" {
		if value := asciiJSON(f); len(value) <= room {
			header.Add(FindingHeader, value)
			return
		}
		text = text[:len(text)/2]
	}
}

// asciiJSON escapes all that a header can't hold, or that a browser would read as Latin-1.
func asciiJSON(f Finding) string {
	text, _ := json.Marshal(f) // strings always encode
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(string(text))) {
		if unit < unicode.MaxASCII {
			b.WriteByte(byte(unit))
		} else {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}

// FindingsIn returns the findings in an answer's headers. A proxy may have joined them with commas.
func FindingsIn(header http.Header) (list []Finding) {
	if json.Unmarshal([]byte("["+strings.Join(header.Values(FindingHeader), ",")+"]"), &list) != nil {
		return nil
	}
	return list
}

// firstNames quotes the first few of some names, and counts the rest.
func firstNames(names []string) string {
	var quoted []string
	for _, name := range names[:min(len(names), namedMax)] {
		quoted = append(quoted, fmt.Sprintf("%q", name))
	}
	return some(quoted, len(names))
}
