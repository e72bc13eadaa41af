package catalog

// gossipKeyBytes is the size of an AES-256 key.
const gossipKeyBytes = 32

// SetGossipKey sets the key that encrypts gossip if the nodes share no secret. The first
// key stays, and later commands change nothing.
type SetGossipKey struct {
	Key []byte `json:"key"`
}

func (*SetGossipKey) kind() string { return "gossip.key" }

func (c *SetGossipKey) apply(e *edit) []Outcome {
	if len(c.Key) != gossipKeyBytes {
		return singleResult(refuse(ErrBadArgument, "a gossip key of %d bytes, not %d", len(c.Key), gossipKeyBytes))
	}
	if len(e.gossipKey) == 0 {
		e.gossipKey = c.Key
	}
	return singleResult(nil)
}

// GossipKey returns the key that gossip is encrypted with, nil if there is none.
// It must not be written to, nor shown to anybody but members.
func (s *State) GossipKey() []byte { return s.gossipKey }
