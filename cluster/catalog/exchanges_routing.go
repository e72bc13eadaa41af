package catalog

import (
	"slices"
	"sort"
	"strings"
)

// TopicStepsMax bounds the work of routing one message, in all the exchanges that it passes.
// A step tries one word of the key against all patterns that begin alike. Only many long patterns
// with wildcards, together with a long key, come near it. Steps also pay for the work that further
// keys and policies add.
const TopicStepsMax = 100_000

// A Router finds the streams that get a message. The zero value is ready. It keeps its working
// memory and its last answer between calls, so only one goroutine may use it.
type Router struct {
	state                *State
	vhost, exchange, key string
	answered             bool // streams is the answer for the fields above

	streams []*Stream
	visited []*Exchange     // also the queue of the walk
	seen    map[string]bool // the names in visited, once it has more than the first
	topic   topicMatcher
}

// Route returns the streams to which an exchange routes a key, or any of the further keys in copies.
// Each stream is listed once, however many bindings lead to it. The list is valid until the next call.
// The empty name is the default exchange, which routes to the streams that the keys name.
func (r *Router) Route(s *State, vhost, exchange, key string, copies ...string) ([]*Stream, error) {
	if r.answered && len(copies) == 0 && s == r.state && key == r.key && exchange == r.exchange && vhost == r.vhost {
		return r.streams, nil
	}
	r.state = s
	r.vhost = vhost
	r.exchange = exchange
	r.key = key
	r.answered = false
	r.streams = r.streams[:0]
	if exchange == "" {
		r.addStream(key)
		for _, name := range copies {
			r.addStream(name)
		}
	} else if err := r.walk(copies); err != nil {
		return nil, err
	}
	slices.SortFunc(r.streams, func(a, b *Stream) int { return strings.Compare(a.Name, b.Name) })
	r.streams = slices.Compact(r.streams)
	r.answered = len(copies) == 0
	return r.streams, nil
}

// RouteSuper returns the names of the streams to which a super stream routes a key. Its partitions come
// first, in their order. The others are reached through bindings to exchanges, or through its alternate.
func (s *State) RouteSuper(vhost, name, key string) ([]string, error) {
	super, ok := s.SuperStream(vhost, name)
	if !ok {
		return nil, ErrSuperStreamMissing
	}
	all, err := new(Router).Route(s, vhost, name, key)
	partitions := super.Route(key)
	names := slices.Clip(partitions)
	for _, stream := range all {
		if !slices.Contains(partitions, stream.Name) {
			names = append(names, stream.Name)
		}
	}
	return names, err
}

// walk visits each exchange that the message reaches.
func (r *Router) walk(copies []string) error {
	first, ok := r.state.Exchange(r.vhost, r.exchange)
	if !ok {
		return MissingExchange(r.vhost, r.exchange)
	}
	if first.Traits.Internal {
		return refuse(ErrExchangeInternal, "%q in virtual host %q", r.exchange, r.vhost)
	}
	r.visited = append(r.visited[:0], first)
	clear(r.seen)
	r.topic.steps = 0
	for i := 0; i < len(r.visited); i++ {
		x := r.visited[i]
		r.visit(x, copies)
		if r.topic.steps > TopicStepsMax {
			return refuse(ErrLimit, "matching the routing key in exchange %q takes more than %d steps: use fewer words or keys, or fewer patterns with wildcards",
				x.Name, TopicStepsMax)
		}
	}
	return nil
}

// visit follows the bindings that match any key. If none does, the message goes to the alternate exchange.
func (r *Router) visit(x *Exchange, copies []string) {
	matches := r.follow(x, r.key)
	if x.Traits.Kind() == Fanout {
		copies = nil // they match the same bindings
	}
	for _, key := range copies {
		if r.topic.steps > TopicStepsMax {
			return
		}
		found := r.follow(x, key)
		matches += found
		r.topic.steps += 1 + found
	}
	if matches > 0 {
		return
	}
	alternate, steps := r.state.alternateOf(x)
	r.topic.steps += steps
	if alternate != "" {
		r.addExchange(alternate)
	}
}

// follow follows the partitions and bindings that match a key, and returns their number.
func (r *Router) follow(x *Exchange, key string) (matches int) {
	take := func(bindings []Binding) {
		matches += len(bindings)
		for i := range bindings {
			if bindings[i].ToExchange {
				r.addExchange(bindings[i].To)
			} else {
				r.addStream(bindings[i].To)
			}
		}
	}
	for i := range x.Partitions {
		if x.Partitions[i].Key == key {
			matches++
			r.addStream(x.Partitions[i].Stream)
		}
	}
	switch x.Traits.Kind() {
	case Direct:
		equal, _ := keyRange{bindings: x.Bindings}.split(key)
		take(equal)
	case Fanout:
		take(x.Bindings)
	case Topic:
		for _, bindings := range r.topic.match(x.Bindings, key) {
			take(bindings)
		}
	}
	return matches
}

// alternateOf returns the name of the exchange that gets the messages which match no binding of x, or "". As in
// RabbitMQ, the declared one beats a policy. steps is the size of the patterns that it may have tried.
func (s *State) alternateOf(x *Exchange) (name string, steps int) {
	if x.Traits.Alternate != "" {
		return x.Traits.Alternate, 0
	}
	list := s.PoliciesOf(x.VHost)
	if !slices.ContainsFunc(list, func(p *Policy) bool { return p.alternate != "" }) {
		return "", 0
	}
	for _, p := range list {
		if p.ForExchanges() {
			steps += p.size
		}
	}
	if p := list.OfExchange(x.Name); p != nil {
		name = p.alternate
	}
	return name, steps
}

func (r *Router) addStream(name string) {
	if stream, ok := r.state.Stream(r.vhost, name); ok {
		r.streams = append(r.streams, stream)
	}
}

// addExchange queues an exchange unless the walk has met it, so that a cycle ends.
func (r *Router) addExchange(name string) {
	if name == r.exchange || r.seen[name] {
		return
	}
	if r.seen == nil {
		r.seen = map[string]bool{}
	}
	r.seen[name] = true
	if x, ok := r.state.Exchange(r.vhost, name); ok {
		r.visited = append(r.visited, x)
	}
}

// A keyRange is a run of sorted bindings whose keys share their first words. So the sorted list
// serves as a trie of words, and a change of bindings has no index to rebuild.
type keyRange struct {
	bindings []Binding
	first    int // the index of bindings[0] in the exchange's list
	shared   int // the length of the shared words, with the dot after each
}

// split returns the bindings whose keys end with word, and those that go on after it.
func (k keyRange) split(word string) (ending []Binding, longer keyRange) {
	list := k.bindings
	// search returns the index of the first key whose rest is not below word plus a byte.
	// A byte of −1 is no byte.
	search := func(from, next int) int {
		return from + sort.Search(len(list)-from, func(i int) bool {
			rest := list[from+i].Key[k.shared:]
			if !strings.HasPrefix(rest, word) {
				return rest > word
			}
			return next < 0 || len(rest) > len(word) && int(rest[len(word)]) >= next
		})
	}
	start := search(0, -1)
	if start == len(list) || !strings.HasPrefix(list[start].Key[k.shared:], word) {
		return nil, keyRange{}
	}
	end := search(start, 0)
	low := search(end, '.')
	return list[start:end], keyRange{list[low:search(low, '.'+1)], k.first + low, k.shared + len(word) + 1}
}

// A topicMatcher matches a routing key against the patterns of a topic exchange. Both are words
// with dots between them. In a pattern, "*" is one word and "#" is any number of words. The empty
// key has no words.
//
// Trying each way to spread the words over several "#" would take exponential time. The matcher
// instead enters each range of patterns at most once for each position in the key.
type topicMatcher struct {
	steps   int // beyond TopicStepsMax, the matches are incomplete
	words   []string
	matches [][]Binding
	// entered has the lowest position at which a "#" has begun, by the index of the first pattern of
	// its range and the length of the words before it. All later positions have been tried then.
	entered map[[2]int]int
}

// match returns the runs of bindings that match. They are valid until the next call.
func (m *topicMatcher) match(bindings []Binding, key string) [][]Binding {
	m.words = m.words[:0]
	m.matches = m.matches[:0]
	clear(m.entered)
	all := keyRange{bindings: bindings}
	if key == "" {
		empty, _ := all.split("")
		m.matches = append(m.matches, empty)
	} else {
		for word := range strings.SplitSeq(key, ".") {
			m.words = append(m.words, word)
		}
	}
	m.walk(all, 0)
	return m.matches
}

// walk matches the rest of the patterns in k against the words from a position on.
func (m *topicMatcher) walk(k keyRange, at int) {
	if len(k.bindings) == 0 || m.steps > TopicStepsMax {
		return
	}
	m.steps++
	if at < len(m.words) {
		if word := m.words[at]; word != "*" && word != "#" {
			m.step(k, word, at+1)
		}
		m.step(k, "*", at+1)
	}
	ending, longer := k.split("#")
	if len(ending) == 0 && len(longer.bindings) == 0 {
		return
	}
	id := [2]int{k.first, k.shared}
	tried, again := m.entered[id]
	if !again {
		tried = len(m.words) + 1
		m.matches = append(m.matches, ending)
	}
	if m.entered == nil {
		m.entered = map[[2]int]int{}
	}
	m.entered[id] = min(at, tried)
	for ; at < tried; at++ {
		m.walk(longer, at)
	}
}

// step goes on with the patterns whose next word is word. They have matched the words before at.
func (m *topicMatcher) step(k keyRange, word string, at int) {
	ending, longer := k.split(word)
	if at == len(m.words) {
		m.matches = append(m.matches, ending)
	}
	m.walk(longer, at)
}
