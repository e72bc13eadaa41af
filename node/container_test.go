package node

import (
	"testing"

	"github.com/millrace/millrace/node/config"
)

func TestResolveAutoHost(t *testing.T) {
	const generated = "0123456789ab"
	for name, row := range map[string]struct {
		c              config.Config
		hostName, want string
		perConnection  bool
	}{
		"server":          {config.Config{AdvertisedHost: "auto"}, generated, "", true},
		"dev":             {config.Config{AdvertisedHost: "auto", Dev: true}, generated, "localhost", true},
		"cluster":         {config.Config{AdvertisedHost: "auto", SecretFile: "secret"}, generated, "", false},
		"one interface":   {config.Config{AdvertisedHost: "auto", StreamAddr: "192.0.2.2:5552"}, generated, "", false},
		"chosen name":     {config.Config{AdvertisedHost: "auto"}, "rabbitmq", "", false},
		"explicit host":   {config.Config{AdvertisedHost: "broker"}, generated, "broker", false},
		"not in an image": {config.Config{}, generated, "", false},
	} {
		if got := resolveAutoHost(&row.c, row.hostName); got != row.perConnection || row.c.AdvertisedHost != row.want {
			t.Errorf("%s: got %v and %q", name, got, row.c.AdvertisedHost)
		}
	}
}
