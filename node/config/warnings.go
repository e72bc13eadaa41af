package config

import (
	"fmt"
	"slices"
	"strings"
)

// This file finds what a user has set without effect. None of it stops the start, because such a node works, and
// may have run so for long.

// kafkaPortsOf has the settings that act only on Kafka's ports, each with the addresses of those ports.
var kafkaPortsOf = map[string][]string{
	"kafka.advertised":      {"kafka.addr"},
	"kafka.tls.advertised":  {"kafka.tls.addr"},
	"kafka.auto_create":     {"kafka.addr", "kafka.tls.addr"},
	"kafka.session_timeout": {"kafka.addr", "kafka.tls.addr"},
	"kafka.commits":         {"kafka.addr", "kafka.tls.addr"},
	"kafka.anonymous_user":  {"kafka.addr", "kafka.tls.addr"},
}

// ignored names the settings of the previous release that have no effect any more.
func (l layers) ignored() []string {
	for _, source := range l {
		if g, given := source["kafka.compact_topics"]; given && strings.Join(g.texts, "") != "" {
			return []string{fmt.Sprintf("kafka.compact_topics is ignored, because compact topics are always accepted: remove it (%s)", g.place)}
		}
	}
	return nil
}

// withoutPort names the settings that are given for a port that is off. It leaves out a port that a source has turned
// off, because that is no oversight.
func (l layers) withoutPort(c *Config) (warnings []string) {
	byKey := map[string]setting{}
	for _, s := range c.settings() {
		byKey[s.key] = s
	}
	decided := func(port string) bool {
		_, given := l.of(byKey[port])
		return given || byKey[port].shown() != ""
	}
	for _, s := range c.settings() {
		ports := kafkaPortsOf[s.key]
		g, given := l.of(s)
		inUse := given && !slices.Contains([]any{"", "off"}, s.shown())
		if ports != nil && inUse && !slices.ContainsFunc(ports, decided) {
			warnings = append(warnings, fmt.Sprintf("%s has no effect, because the port is off: set %s (%s)", s.key, strings.Join(ports, " or "), g.place))
		}
	}
	return warnings
}
