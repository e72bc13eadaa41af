package kafkadiff

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestGenerate_dependsOnTheSeedAlone(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for seed := range uint64(20) {
		hash := Generate(seed).hash()
		if hash != Generate(seed).hash() || seen[hash] {
			t.Fatalf("seed %d gives two programs, or that of another seed", seed)
		}
		seen[hash] = true
	}
}

func TestRecorded_refusesAnotherProgram(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := Program{Seed: 1, Steps: []Step{commitStep("", 5)}}
	want := []Answer{{"ErrorCode": "0"}}
	if err := Record(dir, p, "4", want); err != nil {
		t.Fatal(err)
	}
	if got, err := Recorded(dir, p); err != nil || !slices.EqualFunc(got, want, maps.Equal) {
		t.Errorf("read back %v, %v", got, err)
	}
	p.Steps[0] = commitStep("", 6)
	if _, err := Recorded(dir, p); err == nil || !strings.Contains(err.Error(), "RECORD=1") {
		t.Errorf("a changed program gets %v", err)
	}
}

const atPartition = `group("g") topic("a") partition(0) `

func commitStep(member string, offset int64) Step {
	partitions := []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}
	return Step{member: member, request: &kmsg.OffsetCommitRequest{Group: "g", Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "a", Partitions: partitions}}}}
}

// exchange is a step with the two brokers' values of one field.
type exchange struct {
	step                  Step
	path, kafka, millrace string
	shared                Answer // more fields, which both have
}

func compareAll(exchanges ...exchange) *Result {
	var (
		p               Program
		kafka, millrace []Answer
		r               Result
	)
	for _, e := range exchanges {
		p.Steps = append(p.Steps, e.step)
		kafka = append(kafka, Answer{e.path: e.kafka})
		millrace = append(millrace, Answer{e.path: e.millrace})
		maps.Copy(kafka[len(kafka)-1], e.shared)
		maps.Copy(millrace[len(millrace)-1], e.shared)
	}
	r.Compare(p, kafka, millrace)
	return &r
}

// A row must not excuse a fault that only looks like it, and a divergence hides only its own subject.
func TestCompare(t *testing.T) {
	t.Parallel()
	committed := func(member string, offset int64) exchange {
		return exchange{step: commitStep(member, offset), path: atPartition + code, kafka: "0", millrace: "0"}
	}
	offsetAt := func(path string, kafka, millrace int) exchange {
		return exchange{step: Step{request: &kmsg.OffsetFetchRequest{Group: "g"}}, path: path + "Offset", kafka: fmt.Sprint(kafka), millrace: fmt.Sprint(millrace)}
	}
	offsets := func(kafka, millrace int) exchange { return offsetAt(atPartition, kafka, millrace) }
	endIs9 := exchange{step: Step{request: &kmsg.ListOffsetsRequest{}}, path: `topic("a") partition(0) Offset`, kafka: "9", millrace: "9"}
	deleted := exchange{step: Step{request: &kmsg.DeleteTopicsRequest{TopicNames: []string{"a"}}}, path: `topic("a") ` + code, kafka: "0", millrace: "0"}
	startIs9 := exchange{
		step: Step{request: &kmsg.DeleteRecordsRequest{}}, path: `topic("a") partition(0) LowWatermark`, kafka: "9", millrace: "9",
		shared: Answer{`topic("a") partition(0) ` + code: "0"},
	}
	unlisted := exchange{step: Step{request: &kmsg.ListGroupsRequest{}}, path: `group("g") listed`, kafka: "true"}
	produced := func(note, kafka, millrace string) exchange {
		return exchange{step: Step{request: &kmsg.ProduceRequest{Version: 9}, note: note}, path: `topic("a") partition(0) ` + code, kafka: kafka, millrace: millrace}
	}
	groupDeleted := func(millrace string) exchange {
		return exchange{step: Step{request: &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}}, path: `group("g") ` + code, kafka: "0", millrace: millrace}
	}
	altered := func(name, value, millrace string) exchange {
		configs := []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: &value}}
		q := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceName: "a", Configs: configs}}}
		return exchange{step: Step{request: q}, path: `topic("a") ` + code, kafka: "0", millrace: millrace}
	}
	shown := func(kafka, millrace string) exchange {
		return exchange{step: Step{request: &kmsg.DescribeConfigsRequest{Version: 4}}, path: `topic("a") name("flush.ms") Value`, kafka: showText(kafka), millrace: showText(millrace)}
	}
	for _, c := range []struct {
		name      string
		exchanges []exchange
		faults    int
	}{
		{"-1 moves a group with an offset", []exchange{committed("", 5), committed("", -1), endIs9, offsets(-1, 9)}, 1},
		{"-1 moves a new group", []exchange{committed("", -1), endIs9, offsets(-1, 9)}, 1},
		{"-1 moves a group of a new topic", []exchange{committed("", 5), deleted, committed("", -1), endIs9, offsets(-1, 9)}, 1},
		{"an offset from nowhere", []exchange{offsets(-1, 9)}, 1},
		{"another member's commit is dropped", []exchange{committed(holder, 5), committed(nonHolder, 7), offsets(7, 5)}, 0},
		{"so is its -1", []exchange{committed(holder, 5), committed(nonHolder, -1), offsets(-1, 5)}, 0},
		{"it leaves an offset 0 whose record is deleted", []exchange{committed(holder, 0), startIs9, committed(nonHolder, 7), offsets(7, 9)}, 0},
		{"it moves another offset to the start", []exchange{committed(holder, 5), startIs9, committed(nonHolder, 7), offsets(7, 9)}, 1},
		{"it stores something else", []exchange{committed(holder, 5), committed(nonHolder, 7), offsets(7, 6)}, 1},
		{"the holder's commit is dropped", []exchange{committed(nonHolder, 5), committed(holder, 7), offsets(7, 5)}, 1},
		{"a diverged offset", []exchange{committed("", -2), offsets(-2, 0), offsets(3, 4)}, 0},
		{"its neighbour", []exchange{committed("", -2), offsets(-2, 0), offsetAt(`group("g") topic("a") partition(1) `, 3, 4)}, 1},
		{"a group without offsets is not listed", []exchange{committed("", -1), unlisted}, 0},
		{"a group with an offset is not listed", []exchange{committed("", 5), unlisted}, 1},
		{"a deleted group is not listed", []exchange{committed("", 5), groupDeleted("0"), unlisted}, 0},
		{"a group with an offset is not found", []exchange{committed("", 5), groupDeleted("69")}, 1},
		{"a group whose offset has diverged is not found", []exchange{committed(nonHolder, 7), offsets(7, -1), groupDeleted("69")}, 0},
		{"it is refused", []exchange{committed(nonHolder, 7), offsets(7, -1), groupDeleted("30")}, 1},
		{"it runs on Kafka", []exchange{committed(nonHolder, 7), offsets(7, -1), {step: groupDeleted("").step, path: `group("g") ` + code, kafka: "68", millrace: "69"}}, 1},
		{"a deleted offset stays", []exchange{committed("", 5), groupDeleted("0"), offsets(-1, 5)}, 1},
		{"offset 0 moves without a deletion", []exchange{committed("", 0), offsets(0, 3)}, 1},
		{"an offset 0 from nowhere", []exchange{offsets(-1, 0)}, 1},
		{"a promise is refused", []exchange{altered("remote.storage.enable", "true", "40")}, 0},
		{"a harmless config is refused", []exchange{altered("cleanup.policy", "delete", "40")}, 1},
		{"a config reads back as written", []exchange{altered("flush.ms", "007", "0"), shown("7", "007")}, 0},
		{"it has another text", []exchange{altered("flush.ms", "7", "0"), shown("7", "007")}, 1},
		{"it has an earlier value", []exchange{altered("flush.ms", "5", "0"), altered("flush.ms", "7", "0"), shown("7", "5")}, 1},
		{"an unknown producer is refused", []exchange{produced("a first sequence above 0: 2 records", "0", "59")}, 0},
		{"a known one is refused", []exchange{produced("in order: 2 records", "0", "59")}, 1},
		{"a gap is stored", []exchange{produced("a gap: 2 records", "45", "0")}, 1},
	} {
		if r := compareAll(c.exchanges...); len(r.Faults) != c.faults {
			t.Errorf("%s: the faults are %v, want %d", c.name, r.Faults, c.faults)
		}
	}
}
