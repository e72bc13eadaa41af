package kafkadiff

import (
	"fmt"
	"maps"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// pathOf returns the start of each path in a step's answer.
func pathOf(step Step) string {
	if group, ok := step.group(); ok {
		return subject("group", group)
	}
	return ""
}

var (
	number = regexp.MustCompile(`-?\d+`)
	// ownName finds a topic or a group in a path, with its program's prefix.
	ownName = regexp.MustCompile(`(?:topic|group)\("(p\d+\.)?`)
)

// read turns a response into an Answer. From a list of all topics or groups, it drops those of other programs.
func (s *session) read(step Step, response kmsg.Response) Answer {
	s.neutralize(step, response)
	answer := Answer{}
	path := pathOf(step)
	answer.add(path, reflect.ValueOf(response), s.meaning)
	maps.DeleteFunc(answer, func(field, _ string) bool { return isUnsent(step.request, field) })
	if listsAll(step.request) {
		maps.DeleteFunc(answer, func(field, _ string) bool {
			found := ownName.FindStringSubmatch(strings.TrimPrefix(field, path))
			return found != nil && found[1] != s.prefix
		})
	}
	return answer
}

// isUnsent reports whether a field is only a zero of kmsg, which would pass for a value: the request's version lacks it.
func isUnsent(q kmsg.Request, field string) bool {
	switch q := q.(type) {
	case *kmsg.FindCoordinatorRequest:
		return q.CoordinatorKeys != nil && field == "NodeID"
	case *kmsg.OffsetFetchRequest, *kmsg.OffsetCommitRequest:
		return strings.HasSuffix(field, " TopicID")
	}
	return false
}

func listsAll(q kmsg.Request) bool {
	switch q := q.(type) {
	case *kmsg.MetadataRequest:
		return len(q.Topics) == 0
	case *kmsg.DescribeLogDirsRequest:
		return q.Topics == nil
	case *kmsg.OffsetFetchRequest:
		return q.Topics == nil && q.Groups == nil
	}
	return kmsg.Key(q.Key()) == kmsg.ListGroups
}

// meaning replaces the values that each broker chooses for itself.
func (s *session) meaning(field string, value reflect.Value) (string, bool) {
	text := showValue(value)
	host, port, _ := net.SplitHostPort(s.addr)
	switch field {
	case "NodeID", "Leader", "ControllerID", "Replicas", "ISR", "OfflineReplicas":
		return number.ReplaceAllStringFunc(text, func(id string) string { return ifEqual(id, fmt.Sprint(s.nodeID), "the broker") }), true
	case "Host":
		return ifEqual(text, showText(host), "the broker's"), true
	case "Port":
		return ifEqual(text, port, "the broker's"), true
	case "MemberID", "LeaderID":
		return s.memberName(text), true
	case "SubscribedTopics":
		return fmt.Sprint(slices.Sorted(slices.Values(value.Interface().([]string)))), true
	case "ClusterID", "TopicID", "Dir":
		return strconv.FormatBool(!value.IsZero() && text != `""`), true
	case "ProducerID", "TotalBytes", "UsableBytes", "FinalizedFeaturesEpoch":
		return "valid", value.Int() >= 0
	case "Timestamp", "LogAppendTime":
		return showTime(value.Int()), true
	case "Generation", "SessionID", "Epoch", "AssignmentEpoch", "MemberEpoch":
		return "valid", value.Int() > 0
	}
	return "", false
}

// storingTime stands for a timestamp that a broker has taken from its clock. No program sends one near the present.
const storingTime = "the time of storing"

func showTime(millis int64) string {
	if time.Since(time.UnixMilli(millis)).Abs() < time.Hour {
		return storingTime
	}
	return strconv.FormatInt(millis, 10)
}

func ifEqual(text, other, replacement string) string {
	if text == other {
		return replacement
	}
	return text
}
