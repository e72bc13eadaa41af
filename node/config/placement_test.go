package config

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// The settings for racks and for balancing refuse bad values, and the error names the setting.
func TestPlacementSettings(t *testing.T) {
	for variable, complaint := range map[string]string{
		"NODE__RACK=eu-west-1a":                  "",
		"NODE__RACK=" + strings.Repeat("r", 255): "",
		"NODE__RACK=" + strings.Repeat("r", 256): "node.rack",
		"NODE__RACK=a\x1bb":                      "node.rack",
		"NODE__RACK=a\xffb":                      "node.rack",
		"LEADERS__BALANCE=False":                 "",
		"LEADERS__BALANCE=sometimes":             "leaders.balance",
		"REPLICAS__BALANCE=true":                 "",
		"REPLICAS__BALANCE=sometimes":            "replicas.balance",
		"LEADERS__BALANCE_DELAY=0":               "leaders.balance_delay",
	} {
		_, err := Load(Server(), "", []string{envPrefix + variable}, pflag.NewFlagSet("", pflag.ContinueOnError))
		if (err == nil) != (complaint == "") || err != nil && !strings.Contains(err.Error(), complaint) {
			t.Errorf("%q: %v", variable, err)
		}
	}
}
