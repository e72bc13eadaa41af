package catalog

import (
	"encoding/json"
	"slices"
	"strings"
)

// KeyAlternate is the key by which a policy names an alternate exchange.
const KeyAlternate = "alternate-exchange"

// The keys of RabbitMQ's policies that Millrace has no use for.
var (
	// queueKeys are those that streams lack, besides the ones with a queuePrefix.
	queueKeys = strings.Fields(`expires message-ttl max-length max-priority overflow queue-mode delivery-limit
		queue-master-locator target-group-size single-active-consumer`)
	queuePrefixes = []string{"dead-letter-", "ha-", "max-in-memory-"}
	// idleKeys don't decide where a stream's messages go, or how long they stay.
	idleKeys = strings.Fields("consumer-timeout consumer-disconnected-timeout queue-version")
	// pluginKeys make RabbitMQ's plugins move messages.
	pluginKeys = strings.Fields("federation-upstream federation-upstream-set shards-per-node routing-key")
)

func isQueueKey(key string) bool {
	return slices.Contains(queueKeys, key) || slices.ContainsFunc(queuePrefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// KeyUse says what a key of a policy's definition does here.
type KeyUse int

// The values of KeyUse.
const (
	KeyWorks   KeyUse = iota
	KeyIdle           // in this policy it has no effect on RabbitMQ's streams and exchanges either
	KeyLacking        // it belongs to a plugin that moves messages, and has no effect here
	KeyWrong          // RabbitMQ refuses the key or its value, and it has no effect here
)

// Keys returns the sorted keys of a compiled policy that have one of the uses.
func (p *Policy) Keys(uses ...KeyUse) (keys []string) {
	for key, value := range p.values() { // order-free: sorted below
		if slices.Contains(uses, p.useOf(key, value)) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// CheckKeys returns an ErrBadArgument for the first key that is KeyWrong.
func (p *Policy) CheckKeys() error {
	wrong := p.Keys(KeyWrong)
	if len(wrong) == 0 {
		return nil
	}
	if err := checkValue(wrong[0], p.values()[wrong[0]]); err != nil {
		return err
	}
	return refuse(ErrBadArgument, "%q are not recognised %s settings", wrong, p.Kind())
}

func (p *Policy) values() (values map[string]json.RawMessage) {
	_ = json.Unmarshal([]byte(p.Definition), &values) // Compile has checked it
	return values
}

func (p *Policy) useOf(key string, value json.RawMessage) KeyUse {
	forStreams := key == keyMaxAge || key == keyMaxLengthBytes || !p.Operator && slices.Contains(presetKeys, key)
	forExchanges := key == KeyAlternate && !p.Operator
	forKafka := key == KeyCompression && !p.Operator
	switch {
	case checkValue(key, value) != nil:
		return KeyWrong
	case forStreams && p.passedOver == "", forExchanges && p.ForExchanges(), forKafka && p.Compression() != "":
		return KeyWorks
	case forStreams, forExchanges, forKafka && p.passedOver != "", isQueueKey(key), slices.Contains(idleKeys, key):
		return KeyIdle
	case p.Operator || !slices.Contains(pluginKeys, key):
		return KeyWrong
	case p.ForExchanges(): // streams can't be federated or sharded
		return KeyLacking
	}
	return KeyIdle
}

// checkValue checks the value of a key that can have an effect. It passes all other keys.
func checkValue(key string, value json.RawMessage) error {
	if key == KeyAlternate && !strings.HasPrefix(string(value), `"`) {
		return refuse(ErrBadArgument, "%s is %s, but must be the name of an exchange", key, value)
	}
	if key == KeyCompression {
		return CheckCompression(textOf(value))
	}
	_, err := ParseArguments(map[string]string{key: textOf(value)})
	return err
}

// Arguments that streams keep without effect, although their names promise one. The stream port's keys
// get another "x-" here.
var (
	limitLookalikes = strings.Fields("message-ttl expires max-length max-bytes max-length-bytes max-age")
	queueFeatures   = strings.Fields("single-active-consumer dead-letter-exchange delivery-limit max-priority overflow")
)

// IdleArguments returns the sorted arguments of a stream that mislead its creator. One that looks like a
// limit counts only while the stream has no limit.
func (s *Stream) IdleArguments() (keys []string) {
	if s.Arguments.Others == "" {
		return nil
	}
	limits := s.Retention()
	unlimited := limits.MaxAge == "" && limits.MaxLengthBytes == 0
	for key := range s.Arguments.OtherValues() { // order-free: sorted below
		name := strings.TrimPrefix(strings.TrimPrefix(key, "x-"), "x-")
		if slices.Contains(queueFeatures, name) || unlimited && slices.Contains(limitLookalikes, name) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}
