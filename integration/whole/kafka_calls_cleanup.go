package whole

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// This file checks the part of K16 that concerns cleanup.policy. Operators' policies don't apply to a compact topic, so a
// change of that one config can bring a limit into force that the topic's owner has never seen.

func (t *callTrial) cleanupBesidePolicies() {
	t.operate("user tags %s kafka-alter", t.vhost)
	c := t.connect()
	var topics []string
	cleanups := []string{"cleanup.policy=delete", "cleanup.policy=compact", "cleanup.policy=compact,delete"}
	for i, days := range []int64{0, 1, 30} {
		for j, from := range cleanups {
			topic := fmt.Sprintf("cleaned%d.%d", i, j)
			configs := []string{from}
			if days > 0 { // otherwise the policy gives the limits
				configs = append(configs, fmt.Sprint("retention.ms=", days*86_400_000), fmt.Sprint("retention.bytes=", days*1e9))
			}
			c.newTopic(topic, 1, configs...)
			topics = append(topics, topic)
		}
	}
	// An operator policy would refuse new compact topics.
	t.operate("policy set --yes week .* --vhost %s --max-age 7d --max-bytes 7GB %s", t.vhost, []string{"", "--operator"}[rand.IntN(2)])
	for _, topic := range topics {
		for _, to := range rand.Perm(len(cleanups)) {
			c.changeCleanup(topic, cleanups[to])
		}
	}
}

func (c *trialConn) changeCleanup(topic, edit string) {
	before := c.shownLimits(topic)
	err, answered := c.app.editConfigs(c.kafkaConn, topic, false, edit)
	c.check(answered && (err == nil || errors.Is(err, kerr.PolicyViolation)), "%s for %s gives %v", edit, topic, err)
	time.Sleep(spreadTime)
	stream := c.stream(partitionName(topic, 0)).InForce()
	if seconds, limited := stream.MaxAgeSeconds(); limited {
		c.check(int64(seconds)*1000 >= before["retention.ms"], "%s showed %v, and keeps %d s after %s", topic, before, seconds, edit)
	}
	if bytes, limited := stream.MaxLength(); limited {
		c.check(int64(bytes) >= before["retention.bytes"], "%s showed %v, and keeps %d bytes after %s", topic, before, bytes, edit)
	}
}

func (c *trialConn) shownLimits(topic string) map[string]int64 {
	configs, err := c.configsOf(topic, "retention.ms", "retention.bytes")
	c.expect("the configs of "+topic, err, nil)
	limits := map[string]int64{}
	for name, text := range configs {
		limit, err := strconv.ParseInt(text, 10, 64)
		c.expect("the value of "+name, err, nil)
		if limit < 0 {
			limit = math.MaxInt64
		}
		limits[name] = limit
	}
	return limits
}
