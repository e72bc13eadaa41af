package kafka

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/cluster/catalog"
)

// topicTables keeps what a node's connections derive from the catalog's topics, until one of those changes. Finding a
// topic walks its partitions, and listing them walks all streams. It is safe for concurrent use.
type topicTables struct {
	mu      sync.Mutex // guards the fields below
	view    *catalog.State
	byVHost map[string]*topicTable
}

// of returns a table that the caller should not keep, because each outdated one would stay in memory.
func (all *topicTables) of(view *catalog.State, vhost string) *topicTable {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.view == nil || !all.view.SameTopics(view) {
		all.view = view
		all.byVHost = map[string]*topicTable{}
	}
	if all.byVHost[vhost] == nil {
		t := &topicTable{view: view, vhost: vhost}
		t.listing = sync.OnceValue(t.list)
		all.byVHost[vhost] = t
	}
	return all.byVHost[vhost]
}

// topicTable has the topics of one virtual host, whoever may see them. Nobody may change its results.
type topicTable struct {
	view    *catalog.State
	vhost   string
	found   sync.Map // the topics that exist, by name
	listing func() *topicListing
}

// find is findTopic.
func (t *topicTable) find(name string) (topic, error) {
	if known, ok := t.found.Load(name); ok {
		return known.(topic), nil
	}
	found, err := findTopic(t.view, t.vhost, name)
	if err == nil {
		t.found.Store(name, found)
	}
	return found, err
}

// topicListing has the topics that a list may show. It leaves out exchanges that only bind other streams, and its methods
// leave out the partitions of a visible super stream. A consumer that subscribes by a pattern would get their records twice.
type topicListing struct {
	supers  []string
	streams map[string]bool             // that are topics by their own names
	places  map[string][]topicPartition // of each stream in supers, by the topics' names
}

func (t *topicTable) list() *topicListing {
	l := &topicListing{streams: map[string]bool{}, places: map[string][]topicPartition{}}
	numbered := map[string]bool{} // those are no topics, which findTopic would take long to say
	for x := range t.view.SuperStreamsOf(t.vhost) {
		hasOwn := slices.ContainsFunc(x.Partitions, func(p catalog.Partition) bool { return isOwnPartition(x.Name, p.Stream) })
		super, err := t.find(x.Name)
		if !hasOwn || !catalog.IsLegalTopic(x.Name) || err != nil || !super.Super {
			continue
		}
		l.supers = append(l.supers, x.Name)
		for i, stream := range super.Streams {
			l.places[stream] = append(l.places[stream], topicPartition{topic: x.Name, partition: int32(i)})
			if key := x.Partitions[i].Key; !super.Keyed && stream == partitionName(x.Name, key) {
				numbered[stream] = true
			}
		}
	}
	for stream := range t.view.StreamsOf(t.vhost) {
		if numbered[stream.Name] || !catalog.IsLegalTopic(stream.Name) {
			continue
		}
		if plain, err := t.find(stream.Name); err == nil && !plain.Super {
			l.streams[stream.Name] = true
		}
	}
	return l
}

// names returns the visible topics, sorted.
func (l *topicListing) names(visible func(topic string) bool) []string {
	names := slices.DeleteFunc(slices.Clone(l.supers), func(name string) bool { return !visible(name) })
	for stream := range l.streams {
		if places := l.placesOf(stream, visible); len(places) > 0 && places[0].topic == stream {
			names = append(names, stream)
		}
	}
	slices.Sort(names)
	return names
}

// placesOf returns the partitions of the visible topics that a stream is.
func (l *topicListing) placesOf(stream string, visible func(topic string) bool) (places []topicPartition) {
	for _, at := range l.places[stream] {
		if visible(at.topic) {
			places = append(places, at)
		}
	}
	if len(places) == 0 && l.streams[stream] && visible(stream) {
		return []topicPartition{{topic: stream}}
	}
	return places
}
