package catalog

// Balancing says whether the cluster rebalances the replicas over its nodes. The sizes by which
// it does so change all the time, so they are not in the catalog.
type Balancing struct {
	// ByDefault is set in a cluster that Release04 or a later one has founded. In an older
	// cluster an operator must turn balancing on, because an upgrade copies nothing.
	ByDefault bool `json:"by-default,omitempty"`
	// Order numbers an operator's order to balance, until that is done. It is 0 without one.
	Order uint64 `json:"order,omitempty"`
}

// Balancing returns the cluster's rebalancing state.
func (s *State) Balancing() Balancing { return s.balancing }

// OrderBalance has the coordinator rebalance the replicas once. It also lets the cluster move the
// streams whose nodes an operator has chosen so far. A stream that an operator places after this
// command is not moved.
type OrderBalance struct{}

func (*OrderBalance) kind() string { return "balance.order" }

func (*OrderBalance) apply(e *edit) []Outcome {
	e.balancing.Order = e.version + 1
	before := e.State
	for old := range before.Streams() {
		if old.Copies.Placed {
			s, _ := e.modify(old.Incarnation)
			s.Copies.Placed = false
			s.Copies.Moved = false
			e.putStream(s)
		}
	}
	return singleResult(nil)
}

// EndBalance ends an order to balance. It leaves a later order alone.
type EndBalance struct {
	Order uint64 `json:"order"`
}

func (*EndBalance) kind() string { return "balance.end" }

func (c *EndBalance) apply(e *edit) []Outcome {
	if e.balancing.Order == c.Order {
		e.balancing.Order = 0
	}
	return singleResult(nil)
}
