package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
)

func TestOffer(t *testing.T) {
	for assignors, want := range map[string]string{
		"range":                 "1 [] 0 range 0",
		"range mine":            "2 [mine] 0 range 0",
		"mine yours sticky own": "4 [mine yours own] 2 sticky 0",
		"mine mine range":       "2 [mine] 1 range 0",
		"mine":                  "1 [mine] 1  23",
		"range \xff cut":        "1 [] 0 range 0",
		"\xff range":            "23",
		"cut range":             "23",
		"":                      "23",

		"range a b c d e f g h i j k l m n o p": "16 [a b c d e f g h i j k l m n o] 0 range 0",
	} {
		var protocols []kmsg.JoinGroupRequestProtocol
		for _, name := range strings.Fields(assignors) {
			p := kmsg.JoinGroupRequestProtocol{Name: name, Metadata: subscriptionOf(0)}
			if name == "cut" {
				p.Metadata = p.Metadata[:7]
			}
			protocols = append(protocols, p)
		}
		o, err := readOffer(catalog.ConsumerType, protocols)
		got := fmt.Sprint(groupCodeOf(err))
		if err == nil {
			known, err := o.firstKnown()
			got = fmt.Sprintf("%d %v %d %s %d", len(o.protocols), o.custom, o.preferredCustom, known.assignor, groupCodeOf(err))
		}
		if got != want {
			t.Errorf("%q: %s, want %s", assignors, got, want)
		}
	}
}

// readSync must take what kmsg writes, and find the same fields.
func FuzzSyncGroup(f *testing.F) {
	for version := range int16(6) {
		q := kmsg.SyncGroupRequest{
			Version: version, Group: "app", Generation: 7, MemberID: "a", InstanceID: new("pod"), ProtocolType: new("sr"), Protocol: new("v0"),
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: "a", MemberAssignment: []byte("one")}, {MemberID: "b"}},
		}
		f.Add(uint8(version), q.AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, version uint8, body []byte) {
		read := func(body []byte) (*kmsg.SyncGroupRequest, error) {
			back := &kmsg.SyncGroupRequest{Version: int16(version % 6)}
			in := &input{body: body, size: len(body), left: len(body), flexible: back.IsFlexible()}
			q := readSync(in, back.Version)
			back.Group = q.group
			back.Generation = q.generation
			back.MemberID = q.memberID
			back.ProtocolType = &q.protocolType
			back.Protocol = &q.protocol
			_ = q.eachAssignment(func(id string, assignment []byte) {
				back.GroupAssignment = append(back.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: id, MemberAssignment: assignment})
			})
			return back, in.err
		}
		first, err := read(body)
		if err != nil {
			return
		}
		written := first.AppendTo(nil)
		if second, err := read(written); err != nil || !slices.Equal(second.AppendTo(nil), written) {
			t.Fatalf("%+v is read back as %+v, %v", first, second, err)
		}
	})
}

func FuzzAssignment(f *testing.F) {
	wanted := func(topic string) []int32 { return map[string][]int32{"orders": {0, 2, 3}}[topic] }
	sample := encodeAssignment(catalog.KafkaPartitions{"hidden": {0}, "orders": {3, 1, 0, 3, -1}})
	if got := fmt.Sprint(readAssignment(sample, wanted)); got != "map[orders:[0 3]]" {
		f.Errorf("the sample is read as %s", got)
	}
	f.Add(sample)
	f.Fuzz(func(t *testing.T, data []byte) {
		for topic, partitions := range readAssignment(data, wanted) {
			isUnwanted := func(p int32) bool { return !slices.Contains(wanted(topic), p) }
			if slices.ContainsFunc(partitions, isUnwanted) || !slices.IsSorted(partitions) || len(partitions) > len(wanted(topic)) {
				t.Fatalf("%q has %v", topic, partitions)
			}
		}
	})
}

func TestAssignmentPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pacer := newAssignmentPacer()
		start := time.Now()
		var began []time.Duration
		for _, next := range []struct {
			bytes int
			takes time.Duration
		}{{pacedBytes, 10 * time.Millisecond}, {pacedBytes - 1, 0}, {pacedBytes, time.Second}, {pacedBytes, 0}} {
			_ = pacer.run(&wait.Waiter{}, next.bytes, func() error {
				began = append(began, time.Since(start))
				time.Sleep(next.takes)
				return nil
			})
		}
		if got := fmt.Sprint(began); got != "[0s 10ms 40ms 1.54s]" {
			t.Errorf("the assignments begin at %s", got)
		}
	})
}
