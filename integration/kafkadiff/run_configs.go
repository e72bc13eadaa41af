package kafkadiff

import (
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// awaitConfigs waits until a change of configs is in force.
//
// Kafka's controller answers before the broker has the change, and a program can't wait for a value that it must not
// know. But the broker applies changes in their order. So this makes two further ones, to a topic that no answer shows.
// The second one appears only when the broker has finished all that came with the first, also in its logs.
func (s *session) awaitConfigs() error {
	topic := "marker." + s.prefix
	if _, exists := s.topics[topic]; !exists {
		q := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: timeoutMillis, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}}}
		a, err := ask[*kmsg.CreateTopicsResponse](s.conn, q)
		if err == nil {
			err = s.awaitCreated(q, a)
		}
		if err != nil {
			return err
		}
	}
	for range 2 {
		s.markers++
		if err := s.mark(topic, strconv.Itoa(s.markers)); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) mark(topic, value string) error {
	const name = "segment.jitter.ms"
	altered, err := ask[*kmsg.AlterConfigsResponse](s.conn, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: &value}}},
	}})
	if err != nil {
		return err
	}
	if refusal := altered.Resources[0].ErrorCode; refusal != 0 {
		return fmt.Errorf("the change of %s gets the code %d", topic, refusal)
	}
	return await("the broker shows a change of "+topic, func() (bool, error) {
		a, err := ask[*kmsg.DescribeConfigsResponse](s.conn, &kmsg.DescribeConfigsRequest{Version: 1, Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{name}},
		}})
		return err == nil && len(a.Resources[0].Configs) == 1 && *a.Resources[0].Configs[0].Value == value, err
	})
}
