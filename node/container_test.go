package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/identity"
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

func TestInspectContainer_refusesANewNodeBesideAnUnusedVolume(t *testing.T) {
	volume := t.TempDir()
	existing := t.TempDir()
	if err := os.WriteFile(filepath.Join(existing, identity.File), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, row := range map[string]struct {
		image   config.Image
		dataDir string
		refused bool
	}{
		"a new node":       {config.Image{RabbitData: volume}, t.TempDir(), true},
		"an existing node": {config.Image{RabbitData: volume}, existing, false},
		"development":      {config.Image{RabbitData: volume, Development: true}, t.TempDir(), false},
		"in the volume":    {config.Image{RabbitData: volume}, volume + "/millrace", false},
		"no volume":        {config.Image{RabbitData: volume + "/absent"}, t.TempDir(), false},
		"not in an image":  {config.Image{}, t.TempDir(), false},
	} {
		n := &Node{config: config.Config{Image: row.image, DataDir: row.dataDir}, log: hclog.NewNullLogger()}
		if err := n.inspectContainer(t.Context()); (err != nil) != row.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
