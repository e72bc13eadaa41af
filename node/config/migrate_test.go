package config

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The reference maps RabbitMQ's keys only to settings that exist.
func TestMigratePage_namesSettings(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/rabbitmq-settings.md")
	_, table, found := strings.Cut(string(page), "| `rabbitmq.conf` | Millrace |")
	if !found {
		t.Fatalf("the page has no table of settings: %v", err)
	}
	table, _, _ = strings.Cut(table, "\n\n")
	for _, row := range strings.Split(table, "\n")[2:] {
		for _, name := range regexp.MustCompile("`(.+?)`").FindAllStringSubmatch(strings.Split(row, "|")[2], -1) {
			if !slices.Contains(keys, name[1]) {
				t.Errorf("%s is no setting", name[1])
			}
		}
	}
}
