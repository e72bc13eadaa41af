package clients

// The application in kafka-assignor is a counting application with two assignors of its own, an eager and a cooperative
// one. Both share the partitions by a weight that each member sends in its subscription's user data, so no broker can
// come to the same result. The application prints "owns N partitions" whenever that number changes.

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/rig"
)

const (
	rolledGroup      = "billing"
	rolledPartitions = 12
)

// The members' shares of rolledPartitions. Their weights are 1, 2 and 3.
var (
	evenShares     = []int{4, 4, 4}
	weightedShares = []int{2, 4, 6}
)

var ownedPartitions = regexp.MustCompile(`owns (\d+) partitions`)

// An assignor has a class in Java, and a name in the protocol.
type assignor struct{ class, name string }

var (
	rangeAssignor       = assignor{"org.apache.kafka.clients.consumer.RangeAssignor", "range"}
	stickyAssignor      = assignor{"org.apache.kafka.clients.consumer.CooperativeStickyAssignor", "cooperative-sticky"}
	weightedAssignor    = assignor{"Program$Weighted", "weighted"}
	cooperativeAssignor = assignor{"Program$CooperativeWeighted", "cooperative-weighted"}
)

// An assignorChange is a change from one of Kafka's assignors to a custom one.
type assignorChange struct {
	name             string
	standard, custom assignor
	static           bool
	// mayRepeat is set if members repeat records on Kafka too. A cooperative one commits before it joins, and reads on.
	mayRepeat bool
}

var assignorChanges = []assignorChange{
	{name: "eager", standard: rangeAssignor, custom: weightedAssignor},
	{name: "cooperative", standard: stickyAssignor, custom: cooperativeAssignor, mayRepeat: true},
	{name: "static", standard: rangeAssignor, custom: weightedAssignor, static: true},
}

func TestKafkaAssignor(t *testing.T)         { changeAssignors(t, platformOnMillrace) }
func TestKafkaAssignor_onKafka(t *testing.T) { changeAssignors(t, platformOnKafka) }

// changeAssignors rolls a group of three under load to a custom assignor and back, one member at a time.
func changeAssignors(t *testing.T, start platformStarter) {
	needKafkaApplications(t)
	application := countingClient{language: language{name: "kafka-assignor", build: mavenBuild, command: countingClientNamed("kafka-java").command}}.install(t)
	for _, change := range assignorChanges {
		t.Run(change.name, func(t *testing.T) {
			p := start(t, platformUser{name: countingUser, permissions: []string{"--read", `^orders(-\d+)?$`, "--write", `^amq\.group\.billing$`}})
			p.createTopic(countedTopic, rolledPartitions)
			p.awaitHealthy()
			r := &assignorRun{t: t, assignorChange: change, group: newCountingGroup(t, application, rolledGroup, p.addrs, countedTopic),
				producer: startCountedProducer(t, p.addrs, rolledPartitions, plainNumber)}
			both := change.custom.class + "," + change.standard.class
			r.roll("start", change.standard.class, change.standard, evenShares)
			r.roll("prefer the custom assignor", both, change.custom, weightedShares)
			r.roll("drop the standard assignor", change.custom.class, change.custom, weightedShares)
			r.roll("offer the standard assignor", both, change.custom, weightedShares)
			r.roll("drop the custom assignor", change.standard.class, change.standard, evenShares)
			records := r.producer.stop()
			awaitHandled(t, []*countingGroup{r.group}, records)
			t.Logf("FIGURE %s: %d records, and none is missed", t.Name(), len(records))
		})
	}
}

// An assignorRun is a producer and a group whose members are replaced.
type assignorRun struct {
	t *testing.T
	assignorChange
	producer *countedProducer
	group    *countingGroup
	members  [3]*countingInstance
}

// roll replaces each member with one that has the given assignors. The group must then use the wanted one.
func (r *assignorRun) roll(phase, classes string, want assignor, shares []int) {
	first := r.producer.sent()
	r.group.beginPhase(phase)
	for n, old := range r.members {
		if old != nil {
			stopCountingInstances(r.t, []*countingInstance{old})
		}
		settings := fmt.Sprint("auto.offset.reset=earliest heartbeat.interval.ms=500 partition.assignment.strategy=", classes, " weight=", n+1)
		if r.static {
			settings += fmt.Sprint(" group.instance.id=member-", n)
		}
		r.members[n] = r.group.startInstanceWith(settings)
		awaitInstances(r.t, []*countingGroup{r.group})
	}
	rig.Retry(r.t, countedWithin, func() error { return r.isAssignedBy(want, shares) })
	awaitHandled(r.t, []*countingGroup{r.group}, r.producer.awaitRound())
	r.t.Logf("FIGURE %s, %s: %s", r.t.Name(), phase, r.group.summary(r.producer.acknowledged(first)))
	if repeats := r.group.phaseRepeats(); repeats > 0 && !r.mayRepeat {
		r.t.Errorf("K4: the members have repeated %d records, although each has committed before it gave up a partition", repeats)
	}
}

// isAssignedBy asks both the members and the broker.
func (r *assignorRun) isAssignedBy(want assignor, shares []int) error {
	var owned []int
	for _, member := range r.members {
		owned = append(owned, member.lastLogged(ownedPartitions))
	}
	if !slices.Equal(owned, shares) {
		return fmt.Errorf("the members own %v partitions, want %v", owned, shares)
	}
	protocol, described, err := describeShares(r.t.Context(), r.producer.client, rolledGroup)
	if err == nil && (protocol != want.name || !slices.Equal(described, shares)) {
		return fmt.Errorf("the group is described with %q and %v partitions, want %q and %v", protocol, described, want.name, shares)
	}
	return err
}

// describeShares returns a stable group's assignor, and how many partitions each member has, in rising order.
func describeShares(ctx context.Context, client *kgo.Client, group string) (protocol string, shares []int, err error) {
	answer, err := (&kmsg.DescribeGroupsRequest{Groups: []string{group}}).RequestWith(ctx, client)
	if err != nil {
		return "", nil, err
	}
	described := answer.Groups[0]
	if described.State != "Stable" {
		return "", nil, fmt.Errorf("%s is in the state %q, with the error code %d", group, described.State, described.ErrorCode)
	}
	for _, member := range described.Members {
		var assignment kmsg.ConsumerMemberAssignment
		if err := assignment.ReadFrom(member.MemberAssignment); err != nil {
			return "", nil, fmt.Errorf("the assignment of %s: %w", member.MemberID, err)
		}
		share := 0
		for _, topic := range assignment.Topics {
			share += len(topic.Partitions)
		}
		shares = append(shares, share)
	}
	slices.Sort(shares)
	return described.Protocol, shares, nil
}
