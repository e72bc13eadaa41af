package config

import (
	"regexp"
	"strings"
)

// nodeNameMark stands for the node's name, so that all nodes can share one settings file.
var nodeNameMark = regexp.MustCompile(`\{\{ *\.NodeName *\}\}`)

// ExpandNodeName replaces {{.NodeName}} in the advertised addresses. Call it once the node's
// name is known.
func (c *Config) ExpandNodeName() {
	for _, s := range c.settings() {
		if text, ok := s.field.(*string); ok && s.perNode {
			*text = nodeNameMark.ReplaceAllLiteralString(*text, c.NodeName)
		}
	}
}

func checkPlaceholders(text string, bad complain) {
	if strings.ContainsAny(nodeNameMark.ReplaceAllString(text, ""), "{}") {
		bad("%q has an unknown placeholder; the only one is {{.NodeName}}", text)
	}
}
