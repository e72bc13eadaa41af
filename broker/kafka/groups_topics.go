package kafka

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"unicode/utf8"

	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/cluster/catalog"
)

// This file finds the topics that a member's subscription means, and checks that its user may read them. The catalog can't
// resolve a pattern, because it does not know a token's rights.

const (
	patternBytesMax = 4 << 10
	// patternInstructionsMax bounds the time to match a name. A short pattern such as (a{100}){10} can have many.
	patternInstructionsMax = 2 * patternBytesMax
)

// resolvedSubscription is what a subscription means for a user.
type resolvedSubscription struct {
	topics     []string // sorted
	unreadable string   // see firstUnreadable
}

// check refuses with a code at which clients of the consumer protocol report the error, and try again.
func (r resolvedSubscription) check() error {
	if r.unreadable == "" {
		return nil
	}
	return refuse(topicAuthorizationFailed, "the user lacks the read permission for %q, to which the consumer subscribes", r.unreadable)
}

// walkSubscription adds the listed topics that match the pattern, if the user may read all their partitions.
func (h *handlers) walkSubscription(view *catalog.State, names []string, pattern string) (resolvedSubscription, error) {
	r := resolvedSubscription{topics: names, unreadable: h.firstUnreadable(view, names)}
	if pattern == "" {
		return r, nil
	}
	matches, err := compilePattern(pattern)
	if err != nil {
		return r, err
	}
	matching := slices.DeleteFunc(h.topics.listed(), func(name string) bool {
		return !matches(name) || h.firstUnreadable(view, []string{name}) != ""
	})
	r.topics = sortedTopics(append(matching, names...))
	return r, nil
}

// compilePattern returns a test for whole names.
func compilePattern(pattern string) (matches func(name string) bool, _ error) {
	if len(pattern) > patternBytesMax || !utf8.ValidString(pattern) {
		return nil, refuse(invalidRegularExpression, "a pattern may have %d bytes of UTF-8", patternBytesMax)
	}
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, refuse(invalidRegularExpression, "%v", err)
	}
	if program, err := syntax.Compile(parsed.Simplify()); err != nil || len(program.Inst) > patternInstructionsMax {
		return nil, refuse(invalidRegularExpression, "the pattern is too complex: use smaller counts in its repetitions")
	}
	compiled := regexp.MustCompile(pattern)
	compiled.Longest() // so a match of the whole name wins
	return func(name string) bool { return compiled.FindString(name) == name }, nil
}

// firstUnreadable returns a partition of the topics that the user may not read, or "". A missing topic counts if the
// user could not see it, so that the answer does not tell whether it exists.
func (h *handlers) firstUnreadable(view *catalog.State, topics []string) string {
	for _, topic := range topics {
		streams := view.KafkaTopic(h.client.VHost(), topic).Streams
		if len(streams) == 0 && !h.client.MaySee(topic) {
			return topic
		}
		for _, stream := range streams {
			if !h.client.May(catalog.Read, stream) {
				return stream
			}
		}
	}
	return ""
}

// knownSubscription spares the walk of all partitions, until topics or rights change. Each connection keeps one for its
// heartbeats. The node keeps the latest too, because the members of a group come together, and all ask the same.
type knownSubscription struct {
	view    *catalog.State
	vhost   string
	user    logins.Identity
	names   []string
	pattern string

	resolved resolvedSubscription
}

func (k *knownSubscription) answers(asked *knownSubscription) bool {
	if k == nil || k.view == nil {
		return false
	}
	sameRights := k.vhost == asked.vhost && k.user == asked.user && k.view.SameTopicsAndPermissions(asked.view)
	return sameRights && k.pattern == asked.pattern && slices.Equal(k.names, asked.names)
}

func (h *handlers) lookUpSubscription(view *catalog.State, names []string, pattern string) (k knownSubscription, err error) {
	k = knownSubscription{view: view, vhost: h.client.VHost(), user: h.client.Login().Identity(), names: names, pattern: pattern}
	for _, known := range []*knownSubscription{&h.ownSubscription, h.latestSubscription.Load()} {
		if known.answers(&k) {
			k.resolved = known.resolved
			return k, nil
		}
	}
	if k.resolved, err = h.walkSubscription(view, names, pattern); err == nil {
		h.latestSubscription.Store(new(k))
	}
	return k, err
}

// resolveSubscription returns a result that other connections share, so the caller must not change it.
func (h *handlers) resolveSubscription(view *catalog.State, names []string, pattern string) (resolvedSubscription, error) {
	k, err := h.lookUpSubscription(view, names, pattern)
	return k.resolved, err
}

// resolveStored is resolveSubscription for a subscription that the catalog has accepted. Its limits bound what the
// connection keeps.
func (h *handlers) resolveStored(view *catalog.State, names []string, pattern string) resolvedSubscription {
	h.ownSubscription, _ = h.lookUpSubscription(view, names, pattern) // the pattern has compiled before
	return h.ownSubscription.resolved
}

// wantedTopics returns the topics of a member of the consumer protocol, whose heartbeat has asked for next.
//
// A new subscription needs the permission for all its names. A member that loses one later is refused only if it keeps a
// partition from others; see mayBlockOthers. A refusal renews no session, so they get that partition after the timeout.
func (h *handlers) wantedTopics(view *catalog.State, ref catalog.KafkaMemberRef, m *catalog.KafkaMember, next *catalog.KafkaConsumer) ([]string, error) {
	if next.Pattern != m.Pattern || !slices.Equal(next.Names, m.Names) {
		r, err := h.resolveSubscription(view, next.Names, next.Pattern)
		if err != nil {
			return nil, err
		}
		return r.topics, r.check()
	}
	r := h.resolveStored(view, m.Names, m.Pattern)
	if r.unreadable != "" && mayBlockOthers(view, ref, m, r.unreadable) {
		return nil, r.check()
	}
	return r.topics, nil
}
