package catalog

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
)

// KafkaAlterTag lets a user change existing topics and delete offsets through the Kafka port. Programs send those
// calls to releases that refuse them, and carry on. Without a tag, an upgrade would make them delete messages.
const KafkaAlterTag = "kafka-alter"

// kafkaConfigsBytesMax bounds a topic's configs as JSON. All of Kafka's configs together need 1.3 KiB.
const kafkaConfigsBytesMax = 4 << 10

// KafkaConfigs are a topic's configs, as the Kafka port was given them. Each partition has a copy.
//
// Stream.Retention says when their limits apply. The stream's declaration stays, because clients of the other ports repeat
// it. The zero value means that the declared limits count, while an empty set of configs lifts both.
type KafkaConfigs struct {
	Text string `json:"text"` // a JSON object with sorted keys

	// The proposer derives these from Text, so a later release may read Text differently. Zero is no limit.
	MaxLengthBytes int64   `json:"max-length-bytes,omitempty"`
	MaxAge         string  `json:"max-age,omitempty"`
	BatchBytesMax  Number  `json:"max-batch-bytes,omitzero"`
	Compression    string  `json:"compression.type,omitempty"`
	Cleanup        Cleanup `json:"cleanup.policy,omitempty"`
}

// NewKafkaConfigs returns the zero value for a nil map. It checks only the size and the enforced numbers, so that it
// accepts the configs of a newer release.
func NewKafkaConfigs(configs map[string]string) (k KafkaConfigs, _ error) {
	if configs == nil {
		return k, nil
	}
	text, _ := json.Marshal(configs) // strings always encode
	if k.Text = string(text); len(text) > kafkaConfigsBytesMax {
		return KafkaConfigs{}, refuse(ErrBadArgument, "a topic's configs have %d bytes as JSON, but at most %d are allowed", len(text), kafkaConfigsBytesMax)
	}
	k.Compression = compressionOf(strings.TrimSpace(configs[KeyCompression]))
	for _, name := range []string{"max.message.bytes", "retention.bytes", "retention.ms"} {
		value, given := configs[name]
		if !given {
			continue
		}
		n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		switch {
		case err != nil:
			return KafkaConfigs{}, refuse(ErrBadArgument, "%s is %.100q, but must be a whole number", name, value)
		case n < 0: // no limit
		case name == "max.message.bytes":
			k.BatchBytesMax = Given(n)
		case name == "retention.bytes":
			k.MaxLengthBytes = max(n, 1)
		case n < foreverMillis:
			k.MaxAge = fmt.Sprint(max((n+999)/1000, 1), "s")
		}
	}
	if hasEmptyCleanup(configs) {
		k.MaxLengthBytes = 0
		k.MaxAge = ""
	}
	return k.withCleanup(configs["cleanup.policy"]), nil
}

// HasEmptyCleanup reports whether cleanup.policy is an empty list. Both limits then count as -1, and their values are only remembered.
func (k KafkaConfigs) HasEmptyCleanup() bool { return hasEmptyCleanup(k.Map()) }

// CheckEmptyCleanup refuses a new empty cleanup.policy while an older node runs, because that node would apply the
// remembered limits at the topic's next change.
func (s *State) CheckEmptyCleanup(from, to KafkaConfigs) error {
	if !to.HasEmptyCleanup() || from.HasEmptyCleanup() {
		return nil
	}
	return s.CheckVersion(Release011)
}

func hasEmptyCleanup(configs map[string]string) bool {
	policy, given := configs["cleanup.policy"]
	return given && strings.TrimSpace(policy) == ""
}

// foreverMillis, 292 years, is more than a node's nanoseconds can hold. Applications write the highest number for "no limit".
const foreverMillis = math.MaxInt64 / 1_000_000

// Map returns the configs as they were written, or nil for the zero value.
func (k KafkaConfigs) Map() (configs map[string]string) {
	if k.Text != "" {
		_ = json.Unmarshal([]byte(k.Text), &configs) // check has tried it
	}
	return configs
}

// rawValue finds a config without decoding Text, for callers on a hot path. The value keeps its JSON escapes, and ends at
// its first quote. No value can pass for a key, because a quote inside a JSON string follows a backslash.
func (k KafkaConfigs) rawValue(name string) (_ string, found bool) {
	before, rest, found := strings.Cut(k.Text, `"`+name+`":"`)
	value, _, _ := strings.Cut(rest, `"`)
	return value, found && !strings.HasSuffix(before, `\`)
}

// check repeats what the proposer should have checked, because it may run another release.
func (k KafkaConfigs) check() *Refusal {
	if k == (KafkaConfigs{}) {
		return nil
	}
	var configs map[string]string
	if len(k.Text) > kafkaConfigsBytesMax || json.Unmarshal([]byte(k.Text), &configs) != nil || configs == nil {
		return refuse(ErrBadArgument, "a topic's configs must be a JSON object of strings, with at most %d bytes", kafkaConfigsBytesMax)
	}
	if k.MaxLengthBytes < 0 || k.BatchBytesMax.Value < 0 {
		return refuse(ErrBadArgument, "a topic's configs have a negative limit")
	}
	if r := cmp.Or(checkDerivedCompression(k.Compression), k.checkCleanup()); r != nil {
		return r
	}
	if k.MaxAge == "" {
		return nil
	}
	return new(Arguments).parseMaxAge(keyMaxAge, k.MaxAge)
}

// TopicConfigs returns the Kafka configs that a stream was given. Without any, it returns those that the stream's
// declaration implies. The result is never nil.
//
// The first change of any config writes these down. So they lack a declared limit that a policy has replaced, which as a
// config would beat that policy.
func (s *Stream) TopicConfigs() map[string]string {
	if s.Kafka.Text != "" {
		return s.Kafka.Map()
	}
	configs := map[string]string{}
	declared := s.AsDeclared()
	ageReplaced := s.ConfigsFirst && cmp.Or(s.Policy.MaxAge, s.OperatorPolicy.MaxAge) != ""
	sizeReplaced := s.ConfigsFirst && cmp.Or(s.Policy.MaxLengthBytes, s.OperatorPolicy.MaxLengthBytes) != 0
	if seconds, ok := declared.MaxAgeSeconds(); ok && !ageReplaced {
		configs["retention.ms"] = fmt.Sprint(seconds * 1000)
	}
	if length, ok := declared.MaxLength(); ok && !sizeReplaced {
		configs["retention.bytes"] = fmt.Sprint(length)
	}
	if declared.SegmentBytes.Given {
		configs["segment.bytes"] = fmt.Sprint(declared.SegmentBytes.Value)
	}
	if declared.Compression != "" {
		configs[KeyCompression] = declared.Compression
	}
	return configs
}

// SetKafkaConfigs replaces the configs of all its streams, or of none.
//
// It is refused with ErrStaleVersion unless each stream has the configs that the proposer has seen. So two concurrent
// edits don't undo each other, and the catalog needs no rules for Kafka's configs, which would tie them to a version.
type SetKafkaConfigs struct {
	VHost string `json:"vhost"`
	// Topic is set if a client of the Kafka port makes the change. The streams must then be exactly its partitions.
	Topic   string               `json:"topic,omitempty"`
	Changes []KafkaConfigsChange `json:"changes"`
	// ConfigsFirst is the order of limits that the proposer has seen. The version may rise while the command is on its way.
	ConfigsFirst bool `json:"configs-first,omitempty" since:"11"`
}

// KafkaConfigsChange is the change of some streams that have the same configs.
type KafkaConfigsChange struct {
	Streams []chunk.Incarnation `json:"streams"`
	From    KafkaConfigs        `json:"from,omitzero"`
	To      KafkaConfigs        `json:"to,omitzero"`
	// EndsDefaultCompression means that the request has set compression.type. That ends the streams' DefaultCompression
	// even if they have had the same value as their own, because the request would otherwise succeed without effect.
	EndsDefaultCompression bool `json:"ends-copied-compression,omitempty"`
	// Cleaning lets the cleaner work on the streams that this change makes compact.
	Cleaning bool `json:"cleaning,omitempty" since:"11"`
}

// AppliedTo returns a copy of one of the change's streams, with its new configs.
func (c *KafkaConfigsChange) AppliedTo(s *Stream) *Stream {
	after := s.WithKafka(c.To)
	if !s.IsCompact() {
		after.Cleaning = c.Cleaning && after.IsCompact()
	}
	return after
}

func (*SetKafkaConfigs) kind() string { return "kafka.configs" }

func (c *SetKafkaConfigs) apply(e *edit) []Outcome {
	before := *e
	r := c.set(e)
	if r != nil {
		*e = before
	}
	return singleResult(r)
}

func (c *SetKafkaConfigs) set(e *edit) *Refusal {
	named := map[string]bool{}
	for _, change := range c.Changes {
		if r := change.To.check(); r != nil {
			return r
		}
		for _, incarnation := range change.Streams {
			s, r := e.modify(incarnation)
			switch {
			case r != nil:
				return r
			case s.VHost != c.VHost:
				return refuse(ErrStreamMissing, "incarnation %s", incarnation)
			case c.Topic != "" && s.Mirrored():
				return refuse(ErrStaleVersion, "%q has been demoted", s.Name)
			case s.Kafka != change.From && s.Kafka != change.To:
				return refuse(ErrStaleVersion, "the configs of %q have changed", s.Name)
			case !c.ConfigsFirst && s.WithKafka(change.To).undercutsPolicy():
				return refuse(ErrStaleVersion, "the cluster has been upgraded, so the configs of %q would beat its policy", s.Name)
			case change.EndsDefaultCompression && s.DefaultCompression != "":
				s.DefaultCompression = ""
				r = e.configure(s, &change)
			case s.Kafka == change.To: // a repetition
			default:
				r = e.configure(s, &change)
			}
			if r != nil {
				return r
			}
			named[s.Name] = true
		}
	}
	if c.Topic == "" {
		return nil
	}
	partitions := e.KafkaTopic(c.VHost, c.Topic).Streams
	if len(partitions) != len(named) || slices.ContainsFunc(partitions, func(name string) bool { return !named[name] }) {
		return refuse(ErrStaleVersion, "the partitions of %q have changed", c.Topic)
	}
	return nil
}

func (e *edit) configure(s *Stream, change *KafkaConfigsChange) *Refusal {
	after := change.AppliedTo(s)
	e.noteCompression(after, s.ownCompression(), after.ownCompression())
	return e.putCleaning(after)
}

// inheritKafkaConfigs gives a new partition the configs that another one has at this moment. They may have changed since
// the new one was created.
func (e *edit) inheritKafkaConfigs(vhost, name, model string) {
	from, exists := e.Stream(vhost, model)
	if !exists {
		return
	}
	if s, _ := e.Stream(vhost, name); s.Kafka != from.Kafka || s.Cleaning != from.Cleaning || s.DefaultCompression != from.DefaultCompression || s.CompressionAsKafka != from.CompressionAsKafka {
		changed, _ := e.modify(s.Incarnation)
		changed.Kafka = from.Kafka
		changed.Cleaning = from.Cleaning
		changed.DefaultCompression = from.DefaultCompression
		changed.CompressionAsKafka = from.CompressionAsKafka
		e.putStream(changed)
	}
}

// kafkaConfigs records one entry for a topic, and otherwise one for each stream.
func (a *auditor) kafkaConfigs(c *SetKafkaConfigs) {
	for _, change := range c.Changes {
		for _, incarnation := range change.Streams {
			old, was := a.before.Incarnation(incarnation)
			now, is := a.after.Incarnation(incarnation)
			if !was || !is {
				continue
			}
			endsCopied := old.DefaultCompression != "" && now.DefaultCompression == ""
			if old.Kafka == now.Kafka && !endsCopied {
				continue
			}
			before := old.TopicConfigs()
			if endsCopied {
				before[KeyCompression] = old.DefaultCompression
			}
			details := configsChangeText(before, now.TopicConfigs())
			if c.Topic != "" {
				a.add(true, AuditEntry{SettingEvent, "changed the configs of topic", c.VHost, c.Topic, details})
				return
			}
			a.add(true, AuditEntry{SettingEvent, "changed the Kafka configs of stream", c.VHost, now.Name, details})
		}
	}
}

// configsChangeText puts the retention first, because long details are truncated.
func configsChangeText(old, now map[string]string) string {
	all := maps.Clone(old)
	maps.Copy(all, now)
	var limits, others []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		from, had := old[name]
		to, has := now[name]
		if had == has && from == to {
			continue
		}
		text := fmt.Sprintf("%s %s (was %s)", name, either(has, to, "unset"), either(had, from, "unset"))
		if strings.HasPrefix(name, "retention.") {
			limits = append(limits, text)
		} else {
			others = append(others, text)
		}
	}
	return listed(append(limits, others...)...)
}
