package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// The port announces the two calls for reassignments although it moves no replica. If a broker lacks them,
// Terraform's provider corrects a topic's replication factor by deleting the topic and creating it again.

var errReassignment = refuse(invalidReplicationFactor, "Millrace places replicas itself, and reassigns no partition: declare the replication factor that the topic has")

// alterReassignments refuses each partition too, because Java otherwise complains of missing results, and hides the reason.
func (h *handlers) alterReassignments(q *kmsg.AlterPartitionAssignmentsRequest, a *kmsg.AlterPartitionAssignmentsResponse) {
	h.client.Warn(errReassignment) // sarama drops the message
	a.ErrorCode = changeCode(errReassignment)
	a.ErrorMessage = messageOf(errReassignment)
	for _, t := range q.Topics {
		answer := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			answer.Partitions = append(answer.Partitions, kmsg.AlterPartitionAssignmentsResponseTopicPartition{Partition: p.Partition, ErrorCode: a.ErrorCode})
		}
		a.Topics = append(a.Topics, answer)
	}
}

// listReassignments lists none.
func (*handlers) listReassignments(*kmsg.ListPartitionReassignmentsRequest, *kmsg.ListPartitionReassignmentsResponse) {
}
