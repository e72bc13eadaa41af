package admin

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/replication"
)

// The golden files of these tests are the released contract. A change may add lines to
// them. It must not alter or remove one.

func wantGolden(t *testing.T, name string, lines []string) {
	t.Helper()
	slices.Sort(lines)
	got := strings.Join(slices.Compact(lines), "\n") + "\n"
	if *rewrite {
		if err := os.WriteFile("testdata/"+name, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("testdata/%s differs (-want +got):\n%s", name, diff)
	}
}

// jsonFields lists the path, options and type of every JSON field below a type.
func jsonFields(path string, of reflect.Type) (lines []string) {
	switch kind := of.Kind(); {
	case of == reflect.TypeFor[time.Time]():
		return []string{path + " time"}
	case kind == reflect.Pointer:
		return jsonFields(path+"?", of.Elem())
	case kind == reflect.Slice:
		return jsonFields(path+"[]", of.Elem())
	case kind == reflect.Map:
		return jsonFields(path+"{}", of.Elem())
	case kind != reflect.Struct:
		return []string{path + " " + kind.String()}
	}
	for _, f := range reflect.VisibleFields(of) {
		if f.IsExported() && !f.Anonymous && f.Tag.Get("json") != "-" {
			lines = append(lines, jsonFields(path+"."+f.Tag.Get("json"), f.Type)...)
		}
	}
	return lines
}

func TestContract_fields(t *testing.T) {
	var lines []string
	for name, value := range map[string]any{
		"status": Status{}, "cluster": Cluster{}, "join": Joining{}, "stop": StopCheck{}, "balance": Balance{}, "failure": Failure{},
		"stream": Stream{}, "create_stream": CreateStream{}, "leader": LeaderRequest{}, "replica": Replica{}, "local_replica": localReplica{},
		"segment": Segment{}, "chunk": Chunk{}, "verdict": VerifyResult{}, "repair": Repair{}, "retention": Retention{}, "trim": TrimRequest{}, "trimmed": Trimmed{},
		"reference": TrackingEntry{}, "set_offset": SetOffset{}, "copy_offset": CopyOffset{}, "moved_offset": MovedOffset{}, "expire": ExpireOffsets{},
		"connections": Across[Connection]{}, "publishers": Across[Publisher]{}, "consumers": Across[Consumer]{},
		"group": Group{}, "activate": ActivateGroup{}, "vhost": VHost{}, "new_vhost": NewVHost{}, "limits": Limits{},
		"user": User{}, "new_user": NewUser{}, "secret": Secret{}, "tags": UserTags{}, "permission": Permission{}, "patterns": Patterns{},
		"super_stream": SuperStream{}, "create_super_stream": CreateSuperStream{}, "routed": Routed{}, "total_lag": TotalLag{},
		"grow": GrowSuperStream{}, "grown": Grown{}, "partition_results": PartitionResults{},
		"peer_request": PeerRequest{}, "recount": Recount{}, "recounted": Recounted{}, "events": EventList{},
		"policy": ListedPolicy{}, "policy_request": PolicyRequest{}, "policy_effect": PolicyEffect{},
	} {
		lines = append(lines, jsonFields(name, reflect.TypeOf(value))...)
	}
	wantGolden(t, "fields.txt", lines)
}

func TestContract_errorCodes(t *testing.T) {
	var lines []string
	for _, row := range statuses {
		lines = append(lines, fmt.Sprint(row.code, " ", row.status))
	}
	wantGolden(t, "errors.txt", lines)
}

func TestContract_cause(t *testing.T) {
	if _, f := FailureOf(replication.ErrHandingOver); f.Code != "not_led" || f.Cause != "handing_over" {
		t.Errorf("a handover is answered with %+v", f)
	}
}

// TestContract_metrics covers /metrics. TestMetrics_streams covers /metrics/streams.
func TestContract_metrics(t *testing.T) {
	h := newFixture(t)
	conn, _ := h.connect("plain", "/", "")
	_ = conn.Delete(t.Context(), "missing") // counts as a protocol error
	h.health.Bucket = &BucketHealth{Requests: map[string]uint64{"put": 1}, Failures: map[string]uint64{"put": 0}}
	h.health.Feeds = []FeedHealth{{Feed: "dr", States: map[string]int{"level": 1}}}
	_, body := call(t, h.server().Handler(), "", "GET", "/metrics", nil)
	families := parse(t, body)
	var lines []string
	for name := range maps.Keys(families) {
		if !strings.HasPrefix(name, "millrace_") {
			continue
		}
		for _, m := range families[name].Metric {
			line := name + " " + families[name].GetType().String()
			for _, label := range m.Label {
				line += " " + label.GetName()
				if name != "millrace_build_info" {
					line += "=" + label.GetValue()
				}
			}
			lines = append(lines, line)
		}
	}
	wantGolden(t, "metrics.txt", lines)
}
