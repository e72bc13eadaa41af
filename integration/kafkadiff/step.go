package kafkadiff

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A Program is the steps of one seed.
type Program struct {
	Seed uint64
	// NeedsKafka3 is set if it may use versions that Kafka 4 has dropped.
	NeedsKafka3 bool
	Steps       []Step
}

// prefix begins the name of each topic and group that is the program's own.
func (p Program) prefix() string { return fmt.Sprintf("p%d.", p.Seed) }

// A Step is one request, or the few that a client sends for one purpose.
type Step struct {
	request kmsg.Request
	// note says what the request's bytes don't show, such as the flaw of a batch. The table's rows can match it.
	note string

	// member is the process that sends a request of a group. Only the broker knows its id and its generation, so the
	// run fills those in. The request's own generation is then relative: -1 is the one before the member's.
	member string
	// rebalance has the requests with which a member that joins takes part in rebalances.
	rebalance *rebalanceVersions
	// login has the requests that follow this one on a new connection, which has not logged in.
	login []kmsg.Request
}

type rebalanceVersions struct{ sync, heartbeat int16 }

// These stand for members that differ between brokers. They refer to the first partition of a commit.
const (
	holder    = "the holder"
	nonHolder = "another member" // or the holder, if it is alone
)

// group returns the group of a request that names one.
func (s Step) group() (name string, ok bool) {
	field := reflect.ValueOf(s.request).Elem().FieldByName("Group")
	if q, fetches := s.request.(*kmsg.OffsetFetchRequest); !field.IsValid() || fetches && q.Groups != nil {
		return "", false
	}
	return field.String(), true
}

// calls names the requests whose answers the step compares.
func (s Step) calls() []string {
	names := []string{nameOf(s.request.Key(), s.request.GetVersion())}
	for _, q := range s.login {
		names = append(names, nameOf(q.Key(), q.GetVersion()))
	}
	return names
}

// String shows the request without its zero fields, as in `Heartbeat 3 by m1 {Group:"p7.g" Generation:-1}`.
func (s Step) String() string {
	text := strings.Join(s.calls(), ", ")
	if s.member != "" {
		text += " by " + s.member
	}
	if s.note != "" {
		text += " (" + s.note + ")"
	}
	text += " " + showRequest(reflect.ValueOf(s.request))
	for _, q := range s.login {
		text += " " + showRequest(reflect.ValueOf(q))
	}
	return text
}

func showRequest(v reflect.Value) string {
	var parts []string
	switch {
	case v.Kind() == reflect.Pointer && !v.IsNil():
		return showRequest(v.Elem())
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if field.Name != "Version" && !value.IsZero() {
				parts = append(parts, field.Name+":"+showRequest(value))
			}
		}
		return "{" + strings.Join(parts, " ") + "}"
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for _, element := range v.Seq2() {
			parts = append(parts, showRequest(element))
		}
		return "[" + strings.Join(parts, " ") + "]"
	case v.Kind() == reflect.Slice: // a codec's output may change with its library, so the bytes are no part of a program's text
		return "…"
	}
	return showValue(v)
}

// changes reports whether the step may change a broker's state.
func (s Step) changes() bool {
	switch kmsg.Key(s.request.Key()) {
	case kmsg.Produce, kmsg.OffsetCommit, kmsg.JoinGroup, kmsg.LeaveGroup, kmsg.ConsumerGroupHeartbeat, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions,
		kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs, kmsg.DeleteRecords, kmsg.DeleteGroups, kmsg.OffsetDelete, kmsg.AlterUserSCRAMCredentials:
		return true
	}
	return false
}

// paths returns the paths of the request's own fields.
func (s Step) paths() []string {
	fields := Answer{}
	fields.add("", reflect.ValueOf(s.request), func(string, reflect.Value) (string, bool) { return "", false })
	return slices.Sorted(maps.Keys(fields))
}
