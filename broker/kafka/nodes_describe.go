package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The kinds of port that DescribeCluster can ask about.
const (
	brokerEndpoints     = 1
	controllerEndpoints = 2
)

// describeCluster lists the brokers as Metadata does. Java uses it in place of that call from Metadata 11 on.
func (h *handlers) describeCluster(q *kmsg.DescribeClusterRequest, a *kmsg.DescribeClusterResponse) {
	if err := checkEndpointType(q.EndpointType); err != nil {
		a.ErrorCode = codeOf(err, invalidRequest)
		a.ErrorMessage = messageOf(err)
		return
	}
	members := h.members()
	live := listBrokers(members, h.client.Config().NodeName)
	a.ClusterID = h.config.ClusterID
	a.ControllerID = live.self
	listed := live.list
	if q.IncludeFencedBrokers {
		listed = listEveryBroker(members)
	}
	for _, b := range listed {
		a.Brokers = append(a.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack, IsFenced: !live.has(b.NodeID)})
	}
}

func checkEndpointType(kind int8) error {
	switch kind {
	case brokerEndpoints:
		return nil
	case controllerEndpoints:
		return refuse(mismatchedEndpointType, "Millrace has no port for controllers: connect by bootstrap.servers")
	}
	return refuse(unsupportedEndpointType, "the endpoint type %d is unknown", kind)
}

// listEveryBroker also lists the nodes that are down, which Kafka calls fenced.
func listEveryBroker(members []member) []kmsg.MetadataResponseBroker {
	members = slices.Clone(members)
	for i := range members {
		members[i].up = true
	}
	return listBrokers(members, "").list
}
