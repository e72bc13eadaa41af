package whole

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// managedConfig is a retention limit that a tool edits, while the other tool edits the other limit. Its values are too high
// to delete anything.
type managedConfig struct {
	app  *kafkaApp
	name string
	// granted is the last value that was acknowledged. A call without an answer may take effect at any later time.
	granted    string
	unanswered map[string]bool
}

const noLimit = "-1"

func newManagedConfig(k *kafkaApp, name string) *managedConfig {
	return &managedConfig{app: k, name: name, granted: noLimit, unanswered: map[string]bool{}}
}

func (m *managedConfig) send(c *kafkaConn, validateOnly bool, edits ...string) (outcome error, answered bool) {
	return m.app.editConfigs(c, managedTopic, validateOnly, edits...)
}

// editConfigs takes edits as name=value. A bare name is deleted.
func (k *kafkaApp) editConfigs(c *kafkaConn, topic string, validateOnly bool, edits ...string) (outcome error, answered bool) {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, edit := range edits {
		config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: edit, Op: kmsg.IncrementalAlterConfigOpDelete}
		if name, value, sets := strings.Cut(edit, "="); sets {
			config = kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: &value}
		}
		r.Configs = append(r.Configs, config)
	}
	a, answered := k.try(c, &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: validateOnly, Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}})
	if !answered {
		return nil, false
	}
	return kerr.ErrorForCode(a.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode), true
}

// replaceAll is only for calls that must change nothing, because it would undo the other tool's edits.
func (m *managedConfig) replaceAll(c *kafkaConn, configs ...string) (outcome error, answered bool) {
	r := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: managedTopic}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		r.Configs = append(r.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	a, answered := m.app.try(c, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{r}})
	if !answered {
		return nil, false
	}
	return kerr.ErrorForCode(a.(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode), true
}

func (m *managedConfig) edit(c *kafkaConn) (answered bool) {
	value := fmt.Sprint(1<<32 + rand.Int64N(1<<32))
	edit := m.name + "=" + value
	if rand.IntN(6) == 0 {
		value = noLimit
		edit = m.name
	}
	switch outcome, answered := m.send(c, false, edit); {
	case !answered, errors.Is(outcome, kerr.RequestTimedOut):
		m.unanswered[value] = true
		return answered
	case outcome == nil:
		m.granted = value
		m.app.events.add("edits of configs", 1)
	case !errors.Is(outcome, kerr.UnknownTopicOrPartition): // a node that has lost its disk may not know the topic yet
		m.app.fail("K16: the edit %s gives %v", edit, outcome)
	}
	return true
}

// editInVain asks for a limit that would delete the records.
func (m *managedConfig) editInVain(c *kafkaConn) (answered bool) {
	var outcome error
	switch rand.IntN(3) {
	case 0:
		_, answered = m.send(c, true, m.name+"=1")
		return answered
	case 1:
		outcome, answered = m.send(c, false, m.name+"=1", "segment.ms=0")
	default:
		outcome, answered = m.replaceAll(c, m.name+"=1", "no.such.config=1")
	}
	if answered && outcome == nil {
		m.app.fail("K16: a change with an invalid config has succeeded")
	}
	m.app.events.add("refused edits of configs", 1)
	return answered
}

// check allows an outdated value during a fault, because a node's metadata may lag then.
func (m *managedConfig) check(c *kafkaConn) (answered bool) {
	began := time.Now()
	r := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: managedTopic, ConfigNames: []string{m.name}}
	a, answered := m.app.try(c, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{r}})
	if !answered || a.(*kmsg.DescribeConfigsResponse).Resources[0].ErrorCode != 0 {
		return false
	}
	got := *a.(*kmsg.DescribeConfigsResponse).Resources[0].Configs[0].Value
	if outdated := got != m.granted && !m.unanswered[got]; got == "1" || outdated && m.app.calm.since(began) {
		m.app.fail("K16: %s is %s, although %s was granted", m.name, got, m.granted)
	}
	return true
}
