package admin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

// The API lists and changes a stream's replicas. If another replica is behind, the answer says how
// far.
func TestAPI_replicas(t *testing.T) {
	t.Parallel()
	h, _, _ := newCluster(t)
	h.place("one", 8, "n1")
	conn, _ := h.connect("plain", "/", "")
	for range 8 {
		h.publish(conn, "one", "", 10, 1)
	}
	h.must(h.do(&catalog.PutNode{ID: "n4", Disk: "n4"})) // a member that never runs
	h.until("n4 is down", func() bool { return !h.Cluster.Up("n4") })
	leader, err := h.Replicas.Stats(8)
	h.must(err)
	handler := h.server().Handler()
	want := func(what, user, method, path string, status int, says string) {
		t.Helper()
		if res, body := call(t, handler, user, method, path, nil); res.StatusCode != status || !strings.Contains(body, says) {
			t.Errorf("%s: %d, want %d: %s, want %s", what, res.StatusCode, status, body, says)
		}
	}
	const at = "/api/v1/streams/%2F/one/replicas"
	want("one", "watcher", "GET", at, 200, fmt.Sprintf(`[{"node":"n1","state":"leads","voter":true,"in_sync":true,"committed_lsn":9,"next_offset":80,"disk_bytes":%d,"behind_chunks":0,"damaged_segments":0}]`, leader.Bytes.Disk))
	want("monitoring adds nothing", "watcher", "PUT", at+"/n2", 403, "")
	want("to a node that is down", "root", "PUT", at+"/n4", 412, "does not answer")
	want("to a stranger", "root", "PUT", at+"/n9", 404, "node_missing")
	want("where one is", "root", "PUT", at+"/n1", 409, "replica_exists")
	want("the only one", "root", "DELETE", at+"/n1", 412, "add one on another node first")
	want("add", "root", "PUT", ofS+"/replicas/n3", 202, `{"node":"n3","state":`)

	// The replica on n4 never catches up. It reports chunk 4 and two damaged segments.
	h.must(h.do(&catalog.AddReplicas{Replicas: []catalog.Added{{Stream: 8, Node: "n4"}}}))
	h.canned = map[string]Reply{"n4": {200, Stream{StatsOf: "n4", LogStats: LogStats{CommittedLSN: 4, NextOffset: 40, DamagedSegments: 2}}}}
	want("catching up", "root", "GET", at, 200, `{"node":"n4","state":"catching up","voter":false,"in_sync":false,"why":"it is catching up","committed_lsn":4,"next_offset":40,"disk_bytes":0,"behind_chunks":5,"damaged_segments":2}`)
	want("the next has to wait for it", "root", "PUT", at+"/n3", 412, "n4 is 5 chunks behind")
	want("nor can one move", "root", "PUT", at+"/n3?instead=n1", 412, "still catching up")
	h.must(h.pretend(&catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: 8, Node: "n4"}}}))
	want("leaving", "root", "GET", at, 200, `"state":"leaving"`)
	h.pretended = nil
	want("remove it again", "root", "DELETE", at+"/n4", 202, `"node":"n1"`)
	h.until("it is gone", func() bool { return len(ask[[]Replica](h, "GET", at, nil)) == 1 })
	want("where none is", "root", "DELETE", at+"/n3", 409, "replica_missing")

	h.place("two", 9, "n1", "n3")
	want("plan", "root", "POST", "/api/v1/cluster/balance?dry_run=true", 200, `"dry_run":true,"leaders":[{"vhost":"/","stream":"two","from":"n1","to":"n3"}],"replicas":[],"later":0`)
	want("all", "root", "POST", "/api/v1/cluster/balance?what=all", 200, `"dry_run":false`)
	want("nonsense", "root", "POST", "/api/v1/cluster/balance?what=none", 400, "leaders or all")
	want("monitoring balances nothing", "watcher", "POST", "/api/v1/cluster/balance", 403, "")
}
