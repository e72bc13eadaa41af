package config

import (
	"strings"
	"testing"
)

func TestExpandNodeName(t *testing.T) {
	c := Server()
	c.NodeName = "n$1"
	c.AdvertisedHost = "{{ .NodeName }}.example.com"
	c.AdvertisedTLSHost = "plain"
	c.NodeAdvertised = "{{.NodeName}}:7081"
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	c.ExpandNodeName()
	if got := c.AdvertisedHost + " " + c.AdvertisedTLSHost + " " + c.NodeAdvertised; got != "n$1.example.com plain n$1:7081" {
		t.Errorf("got %s", got)
	}
	for _, c.AdvertisedHost = range []string{"{{.Node}}", "{{.NodeName}", "${HOSTNAME}"} {
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "unknown placeholder") {
			t.Errorf("%s: %v", c.AdvertisedHost, err)
		}
	}
}
