package tracking

// These are the bytes that a publisher takes in memory besides its name: its entry with its slot in
// the map, and its short id. Both allow for unused capacity.
const (
	publisherOverhead = 144
	shortIDOverhead   = 32
)

// publisherMemory estimates the bytes that publisher names take. A short id keeps its name until the
// segment ends, even if the cap has evicted the publisher.
func (s *State) publisherMemory() int64 {
	names := s.publishers.refBytes
	if s.publishers.len() >= s.caps.Publishers {
		names += len(s.shorts.refs) * (names / s.publishers.len())
	}
	return int64(names) + int64(s.publishers.len())*publisherOverhead + int64(len(s.shorts.refs))*shortIDOverhead
}

// IdlePublishers returns the publishers that are neither connected nor among the newest keep.
func (s *State) IdlePublishers(keep int, connected func(name string) bool) map[string]bool {
	idle := map[string]bool{}
	older := s.publishers.len() - keep
	for e := s.publishers.front(); e != nil && older > 0; e = s.publishers.after(e) {
		older--
		if !connected(e.ref) {
			idle[e.ref] = true
		}
	}
	return idle
}
