package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/history"
)

// watchLeaders samples all nodes once a second. A node that hangs does not delay the others.
func (w *Workload) watchLeaders() {
	for ok := true; ok; ok = w.sleep(time.Second) {
		for _, n := range *w.nodes.Load() {
			w.running.Go(func() { w.sampleCluster(n) })
			w.running.Go(func() {
				for _, s := range streams {
					if _, err := w.sample(n, s.Name); errors.As(err, new(*url.Error)) {
						return // the node is down or hangs
					}
				}
			})
		}
	}
}

// sampleCluster records a node's list of problems, and whether it leads the metadata.
func (w *Workload) sampleCluster(n node) {
	var c struct {
		admin.Cluster
		Blocked []struct{ Name string }
	}
	if n.get("/api/v1/cluster", &c) != nil {
		return
	}
	status := history.Status{At: w.recorder.Now(), Node: n.name, Problems: c.Problems}
	for _, stream := range c.Blocked {
		status.Blocked = append(status.Blocked, stream.Name)
	}
	w.recorder.Record(history.Event{Status: &status})
	if c.Leader == n.name {
		w.recorder.Record(history.Event{Leader: &history.Leader{At: w.recorder.Now(), Node: n.name, Epoch: c.Term}})
	}
}

// sample returns a node's own view of a stream, and records it if the node leads the stream.
func (w *Workload) sample(n node, stream string) (s admin.Stream, err error) {
	err = n.get("/api/v1/streams/%2F/"+stream+"?node="+n.name, &s)
	if err == nil && s.Leads && s.Leader == n.name {
		w.replicas.Store(stream, s.Replicas)
		w.names.Store(s.Incarnation, stream)
		w.recorder.Record(history.Event{Leader: &history.Leader{
			At: w.recorder.Now(), Stream: stream, Node: n.name, Epoch: s.Epoch, Replicas: s.Replicas,
			Window: time.Duration(s.WindowMS) * time.Millisecond,
			First:  s.FirstOffset, Next: s.NextOffset, Bytes: s.UserBytes(), InBucket: s.History.Messages, Compactions: s.Compaction.Drops,
		}})
	}
	return s, err
}

// get calls the HTTP API. Its short timeout bounds the age of an answer.
func (n node) get(path string, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, n.http+path, nil)
	if err != nil {
		return err
	}
	request.SetBasicAuth("guest", "guest")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("node %s: GET %s: %s", n.name, path, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(into)
}
