package kafkadiff

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The configs that only one of the compared releases of Kafka has.
var (
	onlyKafka3 = []string{"message.downconversion.enable", "message.format.version", "message.timestamp.difference.max.ms"}
	onlyKafka4 = []string{"errors.deadletterqueue.group.enable", "max.decompressed.message.bytes", "remote.copy.lag.bytes", "remote.copy.lag.ms"}
)

// configsOf returns what a step sets for the topic of a path, as name=value. Appending has +=, and subtracting has -=.
// A name without a value stands alone.
func (s Step) configsOf(path string) (list []string) {
	add := func(topic, name, sign string, value *string) {
		if !isAbout(path, subject("topic", topic)) {
			return
		}
		if value != nil {
			name += sign + *value
		}
		list = append(list, name)
	}
	switch q := s.request.(type) {
	case *kmsg.CreateTopicsRequest:
		for _, t := range q.Topics {
			for _, c := range t.Configs {
				add(t.Topic, c.Name, "=", c.Value)
			}
		}
	case *kmsg.AlterConfigsRequest:
		for _, r := range q.Resources {
			for _, c := range r.Configs {
				add(r.ResourceName, c.Name, "=", c.Value)
			}
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		signs := map[kmsg.IncrementalAlterConfigOp]string{kmsg.IncrementalAlterConfigOpSet: "=", kmsg.IncrementalAlterConfigOpAppend: "+=", kmsg.IncrementalAlterConfigOpSubtract: "-="}
		for _, r := range q.Resources {
			for _, c := range r.Configs {
				if sign, hasValue := signs[c.Op]; hasValue {
					add(r.ResourceName, c.Name, sign, c.Value)
				}
			}
		}
	}
	return list
}

// sets holds if the step gives the field's topic a config that matches a pattern as a whole.
func sets(pattern string) func(Difference) bool {
	return func(d Difference) bool {
		return slices.ContainsFunc(d.Step.configsOf(d.Path), func(c string) bool { return hasMatch(`^(?:`+pattern+`)$`, c) })
	}
}

// ofOtherRelease returns the configs that the program's Kafka lacks.
func (d Difference) ofOtherRelease() []string {
	if d.program.NeedsKafka3 {
		return onlyKafka4
	}
	return onlyKafka3
}

func setsConfigOfOtherRelease(d Difference) bool {
	return sets(`(` + strings.Join(d.ofOtherRelease(), "|") + `)=.*`)(d)
}

func isConfigOfOtherRelease(d Difference) bool { return d.isAboutConfig(d.ofOtherRelease()) }

func isOtherBrokerConfig(d Difference) bool { return !d.isAboutConfig(brokerConfigs) }

func (d Difference) isAboutConfig(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.Contains(d.Path, subject("name", name)) })
}

func isUndeclared(d Difference) bool { return d.neighbour("Source") != "1" }

// wasWritten holds if this step or an earlier one has set the config to Millrace's text.
func wasWritten(d Difference) bool {
	for _, step := range d.program.Steps[:d.index+1] {
		for _, c := range step.configsOf(d.Path) {
			if name, value, _ := strings.Cut(c, "="); d.isAboutConfig([]string{name}) && showText(value) == d.Millrace {
				return true
			}
		}
	}
	return false
}

// isSameValueAsWritten holds if Kafka shows the value in its own form.
func isSameValueAsWritten(d Difference) bool {
	plain := func(quoted string) string {
		text, _ := strconv.Unquote(quoted) // both are short, so showText has only quoted them
		items := strings.Split(strings.ToLower(strings.ReplaceAll(text, " ", "")), ",")
		if x, err := strconv.ParseFloat(items[0], 64); err == nil {
			items[0] = strconv.FormatFloat(x, 'g', -1, 64)
		}
		return strings.Join(slices.Compact(items), ",")
	}
	return wasWritten(d) && plain(d.Kafka) == plain(d.Millrace)
}
