package definitions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
)

// An Outcome says what an import does with an entry.
type Outcome string

// The outcomes. Only Skipped makes an import incomplete.
const (
	Created   Outcome = "created"
	Updated   Outcome = "updated"
	Unchanged Outcome = "unchanged"
	Ignored   Outcome = "ignored" // nothing is lost without it
	Skipped   Outcome = "skipped"
)

// Entry reports on one entry of a file, or on a part that has its own outcome.
type Entry struct {
	Kind    string  `json:"kind"` // such as "user" or "classic queue"
	VHost   string  `json:"vhost,omitempty"`
	Name    string  `json:"name"`
	Outcome Outcome `json:"outcome"`
	Reason  string  `json:"reason,omitempty"`
}

func (e Entry) String() string {
	text := fmt.Sprintf("%s %q", e.Kind, e.Name)
	if e.VHost != "" {
		text += fmt.Sprintf(" in %q", e.VHost)
	}
	return text + ": " + cmp.Or(e.Reason, string(e.Outcome))
}

// Report says what an import did, or would do.
type Report struct {
	DryRun  bool    `json:"dry_run"`
	Entries []Entry `json:"entries"`
}

// With returns the entries that have the outcome.
func (r *Report) With(outcome Outcome) (list []Entry) {
	for _, e := range r.Entries {
		if e.Outcome == outcome {
			list = append(list, e)
		}
	}
	return list
}

// Options say who imports, and how much.
type Options struct {
	// User and Password are the importer's login. An import never changes that password
	// or drops the administrator tag, so the importer can't be locked out.
	User, Password string
	// VHost, if set, receives all streams, exchanges, policies and parameters, whatever
	// virtual host they name. Entries of the whole cluster are then skipped.
	VHost string
	// AccessOnly imports only virtual hosts, users and permissions. Existing users stay as
	// they are, and the importer gets all permissions in new virtual hosts.
	AccessOnly bool
	// ShortenRetention lets the file lower the limits of existing streams, which deletes messages.
	// Without it, such policies and retention settings are skipped.
	ShortenRetention bool
	// AtStart applies those policies of a virtual host that shorten no retention, even if others would. Without
	// it they are applied all or none, because somebody reads the report and can decide.
	AtStart bool
	// DryRun saves the memory of the commands. Such a plan can't be applied.
	DryRun bool
	// Abandoned, if set and closed, makes NewPlan skip the remaining entries.
	Abandoned <-chan struct{}
	// SourceStreams, if set, names the feed whose source has a stream. The import does not create such a
	// stream, because its mirror needs the name.
	SourceStreams func(vhost, name string) (feed string)
	// Proves reports whether a password matches a stored hash.
	Proves func(hash string, password []byte) bool
}

// A Plan is the report of a dry run, with the commands that make it come true.
type Plan struct {
	Report Report

	options Options
	state   *catalog.State // as it will be after the steps so far
	before  *catalog.State
	home    string // the virtual host of entries that name none
	steps   []step
	seen    map[Entry]bool

	comingPolicies map[string]catalog.Policies // see policiesAfter

	losingResume []string // users
}

// After returns the catalog as the plan would leave it.
func (p *Plan) After() *catalog.State { return p.state }

// Findings returns what the importer may not expect of the plan.
func (p *Plan) Findings() (list []admin.Finding) {
	if p.losingResume != nil {
		list = append(list, admin.ResumeFinding(p.losingResume...))
	}
	for v := range p.before.VHosts() {
		list = append(list, admin.GrowthFindings(p.before, p.state, v.Name)...)
	}
	return list
}

// A step is one command for some adjacent entries.
type step struct {
	entry, entries int // the first one's index in Report.Entries, and their number
	command        catalog.Body
}

var (
	errTwice       = errors.New("the file has it twice, and the first one applies")
	errClusterWide = errors.New("it belongs to the whole cluster, and this import is into one virtual host")
	errMD5         = errors.New("MD5 hashes are not supported")
	errOwnPassword = errors.New("an import does not change the password of the user who imports")
)

// NewPlan checks a whole file against the catalog.
func NewPlan(f *File, view *catalog.State, options Options) *Plan {
	p := &Plan{Report: Report{DryRun: true, Entries: []Entry{}}, options: options, state: view, before: view, home: cmp.Or(f.Original, "/"), seen: map[Entry]bool{}}
	if options.VHost != "" && len(f.VHosts) > 1 {
		// The policies of one virtual host would set the retention of another's streams.
		p.note(Entry{Kind: "section", Name: "all"}, Skipped, "the file has several virtual hosts, and this import is into one")
		return p
	}
	p.access(p.keepGuestOut(f))
	if options.AccessOnly {
		if n := len(f.Queues) + len(f.Exchanges) + len(f.Bindings) + len(f.Policies) + len(f.Parameters); n > 0 {
			p.note(Entry{Kind: "section", Name: "queues, exchanges, policies and others"}, Ignored, "use millrace import definitions for them")
		}
		return p
	}
	p.parameters(f)
	// Existing streams come before the policies, because a limit set on a stream overrides a policy that would
	// shorten its retention. New streams come after the policies. Otherwise a policy would seem to shorten their
	// retention, and be skipped.
	p.comingPolicies = p.policiesAfter(f)
	existing, missing := p.queues(f)
	existing = p.streams(existing)
	existing = append(existing, p.omittedPartitions(f, existing)...)
	for i := range existing {
		p.convertOrder(&existing[i])
	}
	later := p.hiddenKafkaConfigs(existing)
	p.policies(f)
	p.comingPolicies = nil
	created := p.streams(missing)
	for i := range created {
		p.convertOrder(&created[i])
	}
	for _, s := range append(later, created...) {
		p.kafkaConfigs(s)
	}
	for _, s := range existing {
		p.overriddenKafkaConfigs(s)
	}
	p.ties(f)
	p.shortfalls(f)
	p.exchanges(f)
	for _, key := range f.unknown {
		p.note(Entry{Kind: "section", Name: key}, Skipped, "Millrace does not know this section")
	}
	return p
}

// entry starts the report on something inside a virtual host.
func (p *Plan) entry(kind, vhost, name string) Entry {
	return Entry{Kind: kind, VHost: cmp.Or(p.options.VHost, vhost, p.home), Name: name}
}

// note reports an entry that needs no command.
func (p *Plan) note(e Entry, outcome Outcome, reason string) {
	e.Outcome = outcome
	e.Reason = strings.TrimPrefix(reason, catalog.ErrBadArgument.Error()+": ")
	p.Report.Entries = append(p.Report.Entries, e)
}

// accept reports whether to go on with an entry. It skips one that has an error, and a
// duplicate: two entries for one thing would undo each other in every import.
func (p *Plan) accept(e Entry, err error) bool {
	if p.seen[e] {
		err = errTwice
	}
	p.seen[e] = true
	if err != nil {
		p.note(e, Skipped, err.Error())
	}
	return err == nil
}

// change plans the command for an entry, unless the entry is Unchanged. It skips the
// entry and returns false if the catalog would refuse the command.
func (p *Plan) change(e Entry, outcome Outcome, body catalog.Body) bool {
	if outcome != Unchanged {
		if err := p.try(body, 1); err != nil {
			p.note(e, Skipped, err.Error())
			return false
		}
	}
	p.note(e, outcome, e.Reason)
	return true
}

// try plans one command that covers the given number of entries, unless the catalog would refuse it.
func (p *Plan) try(body catalog.Body, entries int) error {
	select {
	case <-p.options.Abandoned:
		return context.Canceled
	default:
	}
	command := catalog.Command{Body: body}
	next, result, _ := p.state.Do(command)
	if err := cmp.Or(p.state.CheckCommand(command), result.Err()); err != nil {
		return err
	}
	p.state = next
	if !p.options.DryRun {
		p.steps = append(p.steps, step{len(p.Report.Entries), entries, body})
	}
	return nil
}

func outcomeOf(exists, same bool) Outcome {
	switch {
	case !exists:
		return Created
	case same:
		return Unchanged
	}
	return Updated
}
