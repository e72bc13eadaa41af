package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Keys is what a node knows about its secrets and certificates.
type Keys struct {
	// Mismatched lists the nodes with which a new connection fails because of the keys of one side.
	Mismatched  []string `json:"mismatched,omitempty"`
	Unloadable  string   `json:"unloadable,omitempty"`   // why changed files can't be loaded
	Expired     string   `json:"expired,omitempty"`      // a certificate that has expired
	Expiring    string   `json:"expiring,omitempty"`     // a certificate that expires soon
	MissingHost string   `json:"missing_host,omitempty"` // see Certificate
	// Secrets and Authorities count the cluster secrets and certificate authorities that the node
	// accepts from other nodes.
	Secrets     int `json:"secrets,omitempty"`
	Authorities int `json:"authorities,omitempty"`

	oddAgainst      []string // set if this node is the one whose keys differ
	moreAuthorities bool     // another node accepts fewer
}

// expiringWithin leaves two weeks to replace a certificate. A short-lived one is renewed by a
// program, so it counts only in the last quarter of its life.
const expiringWithin = 14 * 24 * time.Hour

// JudgeCertificates names a certificate that has expired, and one that expires soon.
func JudgeCertificates(list []Certificate, now time.Time) (k Keys) {
	for _, c := range list {
		k.MissingHost = cmp.Or(k.MissingHost, c.MissingHost)
		end := c.Ends.Format(time.DateTime) + " UTC"
		switch left := c.Ends.Sub(now); {
		case left <= 0:
			k.Expired = fmt.Sprintf("its %s expired on %s", c.Ending(), end)
		case left < min(expiringWithin, c.Ends.Sub(c.Begins)/4):
			k.Expiring = fmt.Sprintf("its %s expires on %s", c.Ending(), end)
		}
	}
	return k
}

// blameOddKeys finds the node to blame for each pair that can't connect: the one that fails with
// more nodes, or both if that is equal. It may be a node that nobody can reach for a report.
func (s *Seen) blameOddKeys() {
	fails := map[string][]string{}
	for _, h := range s.Nodes {
		for _, other := range h.Keys.Mismatched {
			if !slices.Contains(fails[other], h.Node) {
				fails[other] = append(fails[other], h.Node)
				fails[h.Node] = append(fails[h.Node], other)
			}
		}
	}
	for _, node := range slices.Sorted(maps.Keys(fails)) {
		if !slices.ContainsFunc(fails[node], func(other string) bool { return len(fails[other]) <= len(fails[node]) }) {
			continue
		}
		at := slices.IndexFunc(s.Nodes, func(h Health) bool { return h.Node == node })
		if at < 0 {
			at = len(s.Nodes)
			s.Nodes = append(s.Nodes, Health{Node: node})
		}
		s.Nodes[at].Keys.oddAgainst = slices.Sorted(slices.Values(fails[node]))
	}
}

// compareAuthorities marks the nodes that accept more certificate authorities than some other node, which indicates
// an unfinished rotation. Accepting several is not a sign by itself, because a cluster may do so permanently.
func (s *Seen) compareAuthorities() {
	for i := range s.Nodes {
		keys := &s.Nodes[i].Keys
		keys.moreAuthorities = slices.ContainsFunc(s.Nodes, func(h Health) bool { return 0 < h.Keys.Authorities && h.Keys.Authorities < keys.Authorities })
	}
}
