package harness

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/admin"
)

// settledFor is how long a stream must be idle before its replicas count as caught up.
const settledFor = 300 * time.Millisecond

// AwaitLevel waits until all replicas of a stream have the same commit LSN and it stops changing.
// Stop the traffic first.
func (c *Cluster) AwaitLevel(stream string) error {
	deadline := time.Now().Add(readyWithin)
	var last, now []admin.Stream
	var err error
	since := time.Now()
	for {
		if now, err = c.stats(stream); err == nil {
			level := !slices.ContainsFunc(now, func(s admin.Stream) bool { return s.CommittedLSN != now[0].CommittedLSN })
			if !level || len(last) == 0 || last[0].CommittedLSN != now[0].CommittedLSN {
				last = now
				since = time.Now()
			}
			if level && time.Since(since) > settledFor {
				return nil
			}
		}
		if time.Now().After(deadline) {
			if slices.ContainsFunc(now, func(s admin.Stream) bool { return s.NextOffset != now[0].NextOffset }) {
				return fmt.Errorf("V17: stream %s: the replicas have different ends after %v%s", stream, readyWithin, commits(now))
			}
			return fmt.Errorf("stream %s: the replicas are not level after %v: %w%s", stream, readyWithin, err, commits(now))
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func commits(list []admin.Stream) (text string) {
	for _, s := range list {
		text += fmt.Sprintf("; commit %d, next offset %d", s.CommittedLSN, s.NextOffset)
	}
	return text
}

// stats fetches each replica's statistics from its own node.
func (c *Cluster) stats(stream string) ([]admin.Stream, error) {
	ask := func(n *Node, query string) (s admin.Stream, err error) {
		return s, n.Call(http.MethodGet, "/api/v1/streams/%2F/"+stream+query, nil, &s)
	}
	for _, n := range c.Nodes {
		if !n.Running() {
			return nil, fmt.Errorf("node %s does not run", n.Name)
		}
	}
	known, err := ask(c.Nodes[0], "")
	if err != nil {
		return nil, err
	}
	var list []admin.Stream
	for _, name := range known.Replicas {
		n := c.Named(name)
		if n == nil {
			return nil, fmt.Errorf("stream %s has a replica on %s, where no node is", stream, name)
		}
		s, err := ask(n, "?node="+name)
		if err != nil {
			return nil, err
		}
		list = append(list, s)
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("stream %s has no replicas", stream)
	}
	return list, nil
}

// AwaitFollowed waits until every replica reaches the highest commit LSN at the time of the call.
// A follower may learn a commit before its own ack arrives, so it waits for the acks too.
func (c *Cluster) AwaitFollowed(stream string) error {
	var most uint64
	var list []admin.Stream
	var err error
	for deadline := time.Now().Add(readyWithin); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if list, err = c.stats(stream); err != nil {
			continue
		}
		if most == 0 {
			for _, s := range list {
				most = max(most, s.CommittedLSN)
			}
		}
		if !slices.ContainsFunc(list, func(s admin.Stream) bool { return !reached(s, most) }) {
			return nil
		}
	}
	return fmt.Errorf("stream %s: not all replicas follow up to chunk %d within %v: %w%s", stream, most, readyWithin, err, commits(list))
}

// reached reports whether a replica has committed an LSN and, if it leads, has every ack for it.
func reached(s admin.Stream, lsn uint64) bool {
	late := func(f admin.Follower) bool { return !f.Linked || s.CommittedLSN < lsn+f.Behind }
	return s.CommittedLSN >= lsn && !slices.ContainsFunc(s.Followers, late)
}
