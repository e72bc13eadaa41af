//go:build linux

package faults

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
)

// insist repeats a request until the cluster accepts it.
func (f *fault) insist(method, path string) {
	f.await(method+" "+path, func() error { return f.call(method, path, nil, nil) })
}

// transfer moves the leader of the metadata once, and then that of a stream again and again.
func transfer(f *fault) repair {
	moves := 0
	if f.call(http.MethodPost, "/cluster/transfer", nil, nil) == nil {
		moves++
	}
	for ; time.Now().Before(f.until); f.sleep(f.between(poll, 2*time.Second)) {
		to := follower(f)[0]
		if f.call(http.MethodPut, streamPath(f.stream)+"/leader", admin.LeaderRequest{Node: to.Name}, nil) == nil {
			f.leader = to
			moves++
		}
	}
	f.event.Detail = fmt.Sprintf("%d moves", moves)
	return done(moves > 0)
}

func drain(f *fault) repair {
	path := "/cluster/members/" + f.hit(history.Harmless, leader(f))[0].Name + "/drain"
	f.insist(http.MethodPut, path)
	return func() bool {
		f.insist(http.MethodDelete, path)
		return true
	}
}

// replaceReplica removes a replica and adds it again. The second fault meets one of the two changes.
func replaceReplica(f *fault) repair {
	n := f.hit(history.Impaired, anyone(f))[0]
	f.event.Detail = f.stream
	path := streamPath(f.stream) + "/replicas/" + n.Name
	// A request that times out may still take effect, so the list of replicas decides.
	change := func(method string, wanted bool) {
		f.await(method+" "+path, func() error {
			var stream admin.Stream
			if err := f.call(http.MethodGet, streamPath(f.stream), nil, &stream); err != nil || slices.Contains(stream.Replicas, n.Name) == wanted {
				return err
			}
			return errors.Join(fmt.Errorf("the replicas are %v", stream.Replicas), f.call(method, path, nil, nil))
		})
	}
	method := pick(f.random, []string{http.MethodDelete, http.MethodPut})
	if method == http.MethodPut {
		change(http.MethodDelete, false)
	}
	accepted := f.call(method, path, nil, nil) == nil
	return func() bool {
		if method == http.MethodDelete {
			change(http.MethodDelete, false)
		}
		change(http.MethodPut, true)
		return accepted
	}
}

// joinNode replaces a member by the spare node. The second fault meets the join.
func joinNode(f *fault) repair {
	leaving := f.admit()
	return func() bool {
		f.awaitReady()
		f.dismiss(leaving)
		return true
	}
}

// removeNode replaces a member by the spare node. The second fault meets the removal.
func removeNode(f *fault) repair {
	leaving := f.admit()
	f.awaitReady()
	delete(f.running, leaving) // a removed node may exit
	f.insist(http.MethodDelete, "/cluster/members/"+leaving.Name)
	f.until = time.Now().Add(holdMin)
	return func() bool {
		f.dismiss(leaving)
		return true
	}
}

// admit starts the spare node, and chooses the member that it will replace.
func (f *fault) admit() (leaving *harness.Node) {
	leaving = anyone(f)[0]
	f.hit(history.Impaired, []*harness.Node{leaving})
	f.event.Detail = f.spare.Name + " replaces " + leaving.Name
	f.join()
	return leaving
}

// join starts the spare node.
func (f *fault) join() {
	f.hit(history.Impaired, []*harness.Node{f.spare})
	f.spare.Use(f.plan.Program)
	f.launch(f.spare)
	f.Cluster.Nodes = append(f.Cluster.Nodes, f.spare)
	f.announce(f.Cluster.Nodes)
}

// dismiss removes a member, which then becomes the spare node.
func (f *fault) dismiss(n *harness.Node) {
	delete(f.running, n)
	f.await("the removal of "+n.Name, func() error {
		var cluster admin.Cluster
		err := f.call(http.MethodGet, "/cluster", nil, &cluster)
		at := slices.IndexFunc(cluster.Members, func(m admin.Member) bool { return m.Node == n.Name })
		if err != nil || at < 0 {
			return err
		}
		if !cluster.Members[at].Leaving {
			err = f.call(http.MethodDelete, "/cluster/members/"+n.Name, nil, nil)
		}
		return errors.Join(fmt.Errorf("it is still a member: %v", cluster.Problems), err)
	})
	f.Cluster.Nodes = f.Cluster.Others(n)
	f.spare = n
	f.announce(f.Cluster.Nodes)
	f.kill(n)
	f.wipe(n)
}
