package clients

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The same applications meet the same faults on three nodes of Kafka. This is the evidence for countingClient.stopsAt.
func TestKafkaApplications_onKafka(t *testing.T) {
	programs := installCountingClients(t)
	excused := map[string]bool{}
	for i, p := range programs { // a stop on Kafka is no fault of ours; sarama's comes when its coordinator is killed
		excused[p.name] = slices.Contains(p.stopsAt, phasePermission)
		programs[i].stopsAt = []string{phaseFrozen, phaseKilled, phaseRolling, phasePermission}
	}
	r := startCountingRun(t, countOnKafka(t, countedPartitions, countedTopic), programs)
	r.phase("deploy", r.deploy)
	r.phase(phaseFrozen, r.freezeCoordinator)
	r.phase(phaseKilled, r.killCoordinator)
	r.phase(phaseRolling, r.restartNodes)
	r.phase(phasePermission, r.revokePermission)
	r.finish()
	for _, g := range r.groups {
		if excused[g.program.name] && g.stops == 0 {
			t.Errorf("%s outlasts a wrong permission on Kafka, so it must on Millrace too", g.program.name)
		}
	}
}

// controlSettings lets leaders return to a restarted node soon, so that the first node coordinates the groups again.
var controlSettings = harness.KafkaLogins(countingUser, countingPassword) + `authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:guest;User:ANONYMOUS
offsets.topic.num.partitions=3
leader.imbalance.check.interval.seconds=5
log.cleaner.enable=false
`

// A controlNode is a process of Kafka that is both broker and controller.
type controlNode struct {
	harness.KafkaNode
	t       *testing.T
	log     *os.File
	process *exec.Cmd
}

func (n *controlNode) Restart() {
	n.process = n.Command("-Xmx400m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
	n.process.Stdout = n.log
	n.process.Stderr = n.log
	harness.Must(n.t, n.process.Start())
}

func (n *controlNode) Kill()     { n.end(syscall.SIGKILL) }
func (n *controlNode) Stop() int { return n.end(syscall.SIGTERM) }
func (n *controlNode) Pause()    { harness.Must(n.t, n.process.Process.Signal(syscall.SIGSTOP)) }
func (n *controlNode) Continue() { harness.Must(n.t, n.process.Process.Signal(syscall.SIGCONT)) }

func (n *controlNode) end(signal syscall.Signal) (exitCode int) {
	_ = n.process.Process.Signal(signal) // it may have ended already
	_ = n.process.Wait()                 // the error only repeats the exit code
	return n.process.ProcessState.ExitCode()
}

func countOnKafka(t *testing.T, partitions int32, topics ...string) countingCluster {
	return startControl(t, controlSettings, partitions, topics...)
}

// startControl starts three nodes of Kafka. It needs a topic to tell whether they are healthy.
func startControl(t *testing.T, settings string, partitions int32, topics ...string) countingCluster {
	var cluster countingCluster
	for id, node := range harness.PrepareKafka(t, harness.Kafka4, 3, settings) {
		n := &controlNode{KafkaNode: node, t: t, log: createCountingLog(t, fmt.Sprint("kafka-", id))}
		cluster.addrs = append(cluster.addrs, n.Addr)
		n.Restart()
		t.Cleanup(n.Kill)
		cluster.nodes = append(cluster.nodes, n)
	}
	admin := dialAsKafkaGuest(t, cluster.addrs)
	for _, topic := range topics {
		rig.Retry(t, countedWithin, func() error { return createControlTopic(t, admin, topic, partitions) })
	}
	cluster.permit = func(reads bool) { permitOnKafka(t, admin, reads) }
	cluster.awaitHealthy = func() {
		for _, addr := range cluster.addrs {
			rig.Retry(t, countedWithin, func() error { return isControlHealthy(t, addr) })
		}
	}
	return cluster
}

// createControlTopic needs all three brokers, because Kafka would never let one that is still starting lead a partition.
func createControlTopic(t *testing.T, admin *kgo.Client, topic string, partitions int32) error {
	cluster, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), admin)
	if err != nil {
		return err
	}
	if len(cluster.Brokers) < 3 {
		return fmt.Errorf("only %d brokers have started", len(cluster.Brokers))
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: partitions, ReplicationFactor: 3}}
	answer, err := request.RequestWith(t.Context(), admin)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(answer.Topics[0].ErrorCode); !errors.Is(err, kerr.TopicAlreadyExists) {
		return err
	}
	return nil
}

// permitOnKafka covers the topic and the groups, as Millrace's permission to read does. It also lets the user write.
func permitOnKafka(t *testing.T, admin *kgo.Client, reads bool) {
	const principal = "User:" + countingUser
	if !reads {
		all := kmsg.DeleteACLsRequestFilter{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Principal: new(principal), Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
		answer, err := (&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{all}}).RequestWith(t.Context(), admin)
		harness.Must(t, err)
		harness.Must(t, kerr.ErrorForCode(answer.Results[0].ErrorCode))
		return
	}
	for _, resource := range []kmsg.ACLResourceType{kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup} {
		allow := kmsg.CreateACLsRequestCreation{ResourceType: resource, ResourceName: "*", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: principal, Host: "*", Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeAllow}
		answer, err := (&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{allow}}).RequestWith(t.Context(), admin)
		harness.Must(t, err)
		harness.Must(t, kerr.ErrorForCode(answer.Results[0].ErrorCode))
	}
}

// isControlHealthy asks one node whether every partition has its preferred leader and three replicas in sync.
func isControlHealthy(t *testing.T, addr string) error {
	client := dialAsKafkaGuest(t, []string{addr})
	defer client.Close()
	answer, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client.SeedBrokers()[0])
	if err != nil {
		return err
	}
	if len(answer.Topics) == 0 {
		return fmt.Errorf("%s knows no topic", addr)
	}
	for _, topic := range answer.Topics {
		for _, p := range topic.Partitions {
			if len(p.ISR) < 3 || p.Leader != p.Replicas[0] {
				return fmt.Errorf("%s describes %s as %+v", addr, *topic.Topic, p)
			}
		}
	}
	return nil
}
