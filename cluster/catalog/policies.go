package catalog

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
)

// Bounds of policies. Every node matches the patterns against the names of a virtual host's
// streams while it applies a command, and later commands wait for that.
const (
	PoliciesMax        = 100     // in one virtual host, with its operator policies
	patternBytesMax    = 1 << 10 // of one pattern, as written and with its repetitions written out
	patternsBytesMax   = 4 << 10 // of all patterns in one virtual host, with their repetitions written out
	definitionBytesMax = 1 << 10 // of one policy's definition
	namedStreamsMax    = 3       // that one refusal names
)

// PolicyName identifies a policy within its virtual host.
type PolicyName struct {
	Name string `json:"name"`
	// Operator marks an operator policy, which caps the limits of streams.
	Operator bool `json:"operator,omitempty"`
}

// Kind returns "policy" or "operator policy".
func (n PolicyName) Kind() string {
	if n.Operator {
		return string(ByOperatorPolicy)
	}
	return string(ByPolicy)
}

// Policy gives settings to the streams and exchanges whose names match its pattern. It is kept as it
// was written, even if it can never apply, because tools read it back.
type Policy struct {
	PolicyName
	Pattern string `json:"pattern"`
	// RE2 is the pattern in Go's syntax, if that differs.
	RE2      string `json:"re2,omitempty"`
	ApplyTo  string `json:"apply-to"`
	Priority int64  `json:"priority"`
	// Definition is a JSON object with RabbitMQ's keys.
	Definition string `json:"definition"`
	// SetsCompression means that Definition has a KeyCompression which counts, because the policy was set at
	// Release010 or later. ChangePolicies decides that, whatever its proposer says.
	SetsCompression bool `json:"sets-compression,omitempty" since:"10"`

	// Compile derives these.
	matcher    *regexp.Regexp
	size       int
	rule       Rule
	preset     Arguments // for new streams
	passedOver string
	alternate  string // the alternate exchange that it gives to exchanges
}

// Rule is what one policy says about retention and compression. A zero value is one that it does not set.
type Rule struct {
	Name           string `json:"policy"`
	MaxLengthBytes int64  `json:"max-length-bytes,omitempty"`
	MaxAge         string `json:"max-age,omitempty"`
	Compression    string `json:"compression.type,omitempty" since:"10"`
}

// Limits reports whether the rule has a retention limit.
func (r Rule) Limits() bool { return r.MaxAge != "" || r.MaxLengthBytes > 0 }

// Same reports whether two policies were written alike.
func (p *Policy) Same(q *Policy) bool {
	return p.PolicyName == q.PolicyName && p.Pattern == q.Pattern && p.ApplyTo == q.ApplyTo && p.Priority == q.Priority && p.Definition == q.Definition
}

// PassedOver says why a compiled policy never applies to a stream. It is "" if it can apply.
func (p *Policy) PassedOver() string { return p.passedOver }

// ForExchanges reports whether the policy applies to exchanges. Its keys don't matter for that.
func (p *Policy) ForExchanges() bool {
	return !p.Operator && (p.ApplyTo == "all" || p.ApplyTo == "exchanges")
}

// OfExchange returns the policy that governs an exchange, or nil. The list must be in the order of Precedence.
func (list Policies) OfExchange(name string) *Policy {
	if i := slices.IndexFunc(list, func(p *Policy) bool { return p.ForExchanges() && p.matcher.MatchString(name) }); i >= 0 {
		return list[i]
	}
	return nil
}

// PassOver says why RabbitMQ never applies a policy to a stream, or returns "". One key that
// streams lack is enough: RabbitMQ then passes the whole policy over, and tries the next.
func PassOver(applyTo string, definition map[string]json.RawMessage) string {
	if !slices.Contains([]string{"all", "queues", "streams"}, applyTo) {
		return fmt.Sprintf("it applies to %q, not to streams", applyTo)
	}
	var lacking []string
	for key := range definition { // order-free: the least is taken
		if isQueueKey(key) {
			lacking = append(lacking, key)
		}
	}
	if len(lacking) > 0 {
		return fmt.Sprintf("a policy with %q applies to no stream", slices.Min(lacking))
	}
	return ""
}

// Compile checks a policy, and returns the copy that can govern streams.
func (p Policy) Compile() (*Policy, error) {
	if r := cmp.Or(checkName("policy name", p.Name), p.compilePattern(), p.compileDefinition()); r != nil {
		return nil, r
	}
	return &p, nil
}

func (p *Policy) compilePattern() *Refusal {
	text := cmp.Or(p.RE2, p.Pattern)
	if len(p.Pattern) > patternBytesMax {
		return refuse(ErrBadArgument, "the pattern has %d bytes, but at most %d are allowed", len(p.Pattern), patternBytesMax)
	}
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return refuse(ErrBadArgument, "pattern %q: %v", p.Pattern, err)
	}
	p.size = PatternSize(parsed)
	if p.size > patternBytesMax {
		return refuse(ErrBadArgument, "pattern %q may have at most %d characters with its repetitions written out", p.Pattern, patternBytesMax)
	}
	p.matcher = regexp.MustCompile(text) // it was parsed above
	return nil
}

// PatternSize estimates the length of a pattern with each x{n} written out. The compiler does
// write them out, so a pattern of 1 KiB could take a million instructions.
func PatternSize(re *syntax.Regexp) (size int) {
	for _, sub := range re.Sub {
		size += PatternSize(sub)
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune)
	case syntax.OpConcat:
		return size
	case syntax.OpRepeat:
		return size * max(re.Min, re.Max, 1)
	}
	return size + 1
}

func (p *Policy) compileDefinition() *Refusal {
	var values map[string]json.RawMessage
	switch kinds := []string{"all", "queues", "streams", "classic_queues", "quorum_queues", "exchanges"}; {
	case !slices.Contains(kinds, p.ApplyTo):
		return refuse(ErrBadArgument, "apply-to is %q, but must be one of %s", p.ApplyTo, strings.Join(kinds, ", "))
	case len(p.Definition) > definitionBytesMax:
		return refuse(ErrBadArgument, "the definition has %d bytes, but at most %d are allowed", len(p.Definition), definitionBytesMax)
	case json.Unmarshal([]byte(p.Definition), &values) != nil || len(values) == 0:
		return refuse(ErrBadArgument, "the definition must be an object with at least one key, such as %s or %s", keyMaxAge, keyMaxLengthBytes)
	}
	p.alternate = ""
	if p.ForExchanges() {
		_ = json.Unmarshal(values[KeyAlternate], &p.alternate) // only a string names one
	}
	p.passedOver = PassOver(p.ApplyTo, values)
	if p.passedOver != "" {
		return nil
	}
	given := map[string]string{}
	for _, key := range []string{keyMaxLengthBytes, keyMaxAge} {
		if value, ok := values[key]; ok {
			given[key] = textOf(value)
		}
	}
	limits, err := ParseArguments(given)
	if err != nil {
		return refusalOf(err)
	}
	p.preset = presetOf(values)
	p.rule = Rule{Name: p.Name, MaxLengthBytes: limits.MaxLengthBytes.Value, MaxAge: limits.MaxAge}
	if !p.Operator {
		p.rule.Compression = compressionOf(textOf(values[KeyCompression]))
	}
	return nil
}

// Policies are the compiled policies of one virtual host.
type Policies []*Policy

// compile makes the policies of a snapshot usable.
func (list Policies) compile() (err error) {
	for i, p := range list {
		if p == nil {
			return errors.New("it is null")
		}
		if list[i], err = p.Compile(); err != nil {
			return err
		}
		list[i].settleCompression(p.SetsCompression)
	}
	return nil
}

// Find returns a policy, or nil.
func (list Policies) Find(name PolicyName) *Policy {
	if i := slices.IndexFunc(list, func(p *Policy) bool { return p.PolicyName == name }); i >= 0 {
		return list[i]
	}
	return nil
}

// Precedence puts the highest priority first, and among equals the last name. RabbitMQ leaves
// that tie open, and breaks it in this way while it has few policies.
func Precedence(a, b *Policy) int {
	return cmp.Or(cmp.Compare(a.Kind(), b.Kind()), cmp.Compare(b.Priority, a.Priority), cmp.Compare(b.Name, a.Name))
}

func (p *Policy) matches(stream string) bool {
	return p.passedOver == "" && p.matcher.MatchString(stream)
}

// Govern gives a stream the first policy and the first operator policy that match its name.
// The list must be in the order of Precedence.
func (list Policies) Govern(s *Stream) {
	s.Policy = Rule{}
	s.OperatorPolicy = Rule{}
	for _, p := range list {
		rule := &s.Policy
		if p.Operator {
			rule = &s.OperatorPolicy
		}
		if rule.Name == "" && p.matches(s.Name) {
			*rule = p.rule
		}
	}
}

// PoliciesOf returns the policies of a virtual host in the order of Precedence.
func (s *State) PoliciesOf(vhost string) Policies {
	if v, ok := s.vhosts.get(vhost); ok {
		return v.Policies
	}
	return nil
}

// ChangePolicies sets and deletes policies of one virtual host, all or none. One after another,
// they could pass through a state that deletes messages which the final one keeps.
type ChangePolicies struct {
	VHost  string       `json:"vhost"`
	Set    []Policy     `json:"set,omitempty"`
	Delete []PolicyName `json:"delete,omitempty"`
	// Shorten allows the change to shorten the retention of existing streams. Without it such a
	// change is an ErrShortens.
	Shorten bool `json:"shorten,omitempty"`
	// OnlyNew makes it an ErrExists to replace a policy.
	OnlyNew bool `json:"only-new,omitempty" since:"11"`
}

func (*ChangePolicies) kind() string { return "policies.change" }

func (c *ChangePolicies) apply(e *edit) []Outcome {
	old, ok := e.vhosts.get(c.VHost)
	if !ok {
		return singleResult(refuse(ErrVHostMissing, "%q", c.VHost))
	}
	vhost := *old
	var r *Refusal
	vhost.Policies, r = c.in(old.Policies, e.Agreed())
	if r != nil {
		return singleResult(r)
	}
	var changed []*Stream
	var loweredLimits []string
	for before := range c.concerned(&e.State, vhost.Policies) {
		after := *before
		vhost.Policies.Govern(&after)
		if after.Policy == before.Policy && after.OperatorPolicy == before.OperatorPolicy {
			continue
		}
		after.dropRedundantCompression()
		e.noteCompression(&after, before.Policy.Compression, after.Policy.Compression)
		changed = append(changed, &after)
		if lowered := after.Retention().LoweredLimits(before.Retention()); lowered != "" && !c.Shorten {
			loweredLimits = append(loweredLimits, fmt.Sprintf("%q would get %s", after.Name, lowered))
		}
	}
	if len(loweredLimits) > 0 {
		return singleResult(refuseLoweredLimits(loweredLimits))
	}
	e.vhosts = e.vhosts.put(c.VHost, &vhost)
	for _, s := range changed {
		e.putStream(s)
	}
	return singleResult(nil)
}

func refuseLoweredLimits(loweredLimits []string) *Refusal {
	if more := len(loweredLimits) - namedStreamsMax; more > 0 {
		loweredLimits = append(loweredLimits[:namedStreamsMax], fmt.Sprintf("and %d more", more))
	}
	return refuse(ErrShortens, "%s", strings.Join(loweredLimits, "; "))
}

// in returns the policies after the change.
func (c *ChangePolicies) in(old Policies, agreed int) (Policies, *Refusal) {
	list := slices.Clone(old)
	for _, name := range c.Delete {
		if list.Find(name) == nil {
			return nil, refuse(ErrPolicyMissing, "%s %q in virtual host %q", name.Kind(), name.Name, c.VHost)
		}
		list = slices.DeleteFunc(list, func(p *Policy) bool { return p.PolicyName == name })
	}
	for _, given := range c.Set {
		if c.OnlyNew && list.Find(given.PolicyName) != nil {
			return nil, refuse(ErrExists, "%s %q in virtual host %q", given.Kind(), given.Name, c.VHost)
		}
		compiled, err := given.Compile()
		if err != nil {
			return nil, refusalOf(err)
		}
		compiled.settleCompression(agreed >= Release010)
		list = append(slices.DeleteFunc(list, func(p *Policy) bool { return p.PolicyName == given.PolicyName }), compiled)
		if len(list) > PoliciesMax {
			return nil, refuse(ErrLimit, "a virtual host may have %d policies and operator policies", PoliciesMax)
		}
	}
	size := 0
	for _, p := range list {
		size += p.size
	}
	if size > patternsBytesMax {
		return nil, refuse(ErrLimit, "the patterns of a virtual host's policies may have %d characters together, with their repetitions written out", patternsBytesMax)
	}
	if len(list) == 0 {
		return nil, nil // nil, to equal a state that is restored from a snapshot
	}
	slices.SortFunc(list, Precedence)
	return list, nil
}

// concerned yields the streams that a changed policy has governed or now matches. So the usual
// change costs one match for each stream, however many policies there are.
func (c *ChangePolicies) concerned(s *State, after Policies) iter.Seq[*Stream] {
	before := s.PoliciesOf(c.VHost)
	gone := slices.DeleteFunc(slices.Clone(before), func(p *Policy) bool { return slices.Contains(after, p) })
	added := slices.DeleteFunc(slices.Clone(after), func(p *Policy) bool { return slices.Contains(before, p) })
	return func(yield func(*Stream) bool) {
		for stream := range s.StreamsOf(c.VHost) {
			concerned := gone.Find(PolicyName{stream.Policy.Name, false}) != nil || gone.Find(PolicyName{stream.OperatorPolicy.Name, true}) != nil ||
				slices.ContainsFunc(added, func(p *Policy) bool { return p.matches(stream.Name) })
			if concerned && !yield(stream) {
				return
			}
		}
	}
}
