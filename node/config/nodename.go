package config

import (
	"regexp"
	"strings"
)

// nodeNameMark stands for the node's name, so that all nodes can share one settings file.
var nodeNameMark = regexp.MustCompile(`\{\{ *\.NodeName *\}\}`)

// A perNodeSetting may contain nodeNameMark.
type perNodeSetting struct {
	key   string
	value *string
}

func (c *Config) perNodeSettings() []perNodeSetting {
	return []perNodeSetting{
		{"advertised.host", &c.AdvertisedHost}, {"advertised.tls_host", &c.AdvertisedTLSHost}, {"node.advertised", &c.NodeAdvertised},
	}
}

// ExpandNodeName replaces {{.NodeName}} in the advertised addresses. Call it once the node's
// name is known.
func (c *Config) ExpandNodeName() {
	for _, s := range c.perNodeSettings() {
		*s.value = nodeNameMark.ReplaceAllLiteralString(*s.value, c.NodeName)
	}
}

func (c *Config) validatePlaceholders(bad func(key, format string, args ...any)) {
	for _, s := range c.perNodeSettings() {
		if strings.ContainsAny(nodeNameMark.ReplaceAllString(*s.value, ""), "{}") {
			bad(s.key, "%q has an unknown placeholder; the only one is {{.NodeName}}", *s.value)
		}
	}
}
