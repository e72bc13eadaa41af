package kafka

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// The configs that a topic can be created with.
const (
	cleanupPolicy     = "cleanup.policy"
	minInSyncReplicas = "min.insync.replicas"
	retentionBytes    = "retention.bytes"
	retentionMillis   = "retention.ms"
	segmentBytes      = "segment.bytes"
)

// unlimited is the value of a retention config without a limit.
const unlimited = -1

func quorum(replicas int) int64 { return int64(replicas/2 + 1) }

// topicArguments translates a new topic's replication factor and configs into its streams' arguments.
//
// The factor never lowers the default. Many applications ask for 1 only because they were written against one broker.
func topicArguments(view *catalog.State, vhost string, x *catalog.SuperStream, t *kmsg.CreateTopicsRequestTopic) (catalog.Arguments, error) {
	factor := int(t.ReplicationFactor)
	nodes := max(view.StayingNodes(), 1)
	if factor == 0 || factor < byDefault || factor > nodes {
		return catalog.Arguments{}, refuse(invalidReplicationFactor, "the replication factor is %d, but must be from 1 to the number of nodes, which is %d", factor, nodes)
	}
	given := map[string]string{}
	replicas := catalog.CopiesMax
	policies := view.PoliciesOf(vhost)
	for _, p := range x.Partitions {
		replicas = min(replicas, policies.Preset(p.Stream, catalog.Arguments{}).Copies())
	}
	if factor > replicas {
		replicas = factor
		given["initial-cluster-size"] = strconv.Itoa(factor)
	}
	configs := map[string]string{} // as on Kafka, the last value of a repeated one counts
	for _, c := range t.Configs {
		if c.Value != nil {
			configs[c.Name] = *c.Value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		if err := translateConfig(given, name, strings.TrimSpace(configs[name]), min(replicas, nodes)); err != nil {
			return catalog.Arguments{}, refuse(invalidConfig, "%.100s=%.100s is not supported: %v", name, configs[name], err)
		}
	}
	return catalog.ParseArguments(given)
}

// translateConfig adds a config's argument to given, if it has one.
func translateConfig(given map[string]string, name, value string, replicas int) error {
	n, err := strconv.ParseInt(value, 10, 64)
	switch name {
	case cleanupPolicy:
		if value != "delete" {
			return errors.New("topics are never compacted, so only delete is possible")
		}
	case minInSyncReplicas:
		if err != nil || n < 1 || n > quorum(replicas) {
			return fmt.Errorf("a majority of the replicas acknowledges a record, which is %d of %d", quorum(replicas), replicas)
		}
	case retentionMillis:
		if err != nil || n < unlimited {
			return errors.New("use milliseconds, or -1 for no limit")
		}
		if n != unlimited && n < foreverMillis {
			given["max-age"] = fmt.Sprint(max((n+999)/1000, 1), "s")
		}
	case retentionBytes:
		if n != unlimited {
			given["max-length-bytes"] = value
		}
	case segmentBytes:
		given["stream-max-segment-size-bytes"] = value
	default:
		return errors.New("a topic takes only retention.ms, retention.bytes, segment.bytes, cleanup.policy and min.insync.replicas")
	}
	_, err = catalog.ParseArguments(given)
	return err
}

// foreverMillis, 292 years, is more than a stream's max-age can hold. Applications write the highest number for "no limit".
const foreverMillis = math.MaxInt64 / int64(time.Millisecond)
