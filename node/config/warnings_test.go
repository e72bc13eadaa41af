package config

import (
	"strings"
	"testing"
)

func TestLoad_warnsOfWhatHasNoEffect(t *testing.T) {
	for variables, want := range map[string]string{
		"KAFKA__ADVERTISED=a:9092":                        "kafka.advertised has no effect",
		"KAFKA__ADDR=:9092 KAFKA__TLS__ADVERTISED=a:9093": "set kafka.tls.addr",
		"KAFKA__AUTO_CREATE=on":                           "kafka.auto_create has no effect",
		"KAFKA__ANONYMOUS_USER=app":                       "kafka.anonymous_user has no effect",

		"KAFKA__ADDR=:9092 KAFKA__ADVERTISED=a:9092 KAFKA__AUTO_CREATE=on": "",
		"KAFKA__ADDR=none KAFKA__ADVERTISED=a:9092":                        "",
		"KAFKA__AUTO_CREATE=off KAFKA__ANONYMOUS_USER=none":                "",
	} {
		c, err := load(t, "", prefixed(variables))
		got := strings.Join(c.Warnings, "\n")
		if err != nil || len(c.Warnings) != min(len(want), 1) || !strings.Contains(got, want) {
			t.Errorf("%s: the warnings are %q (%v), want %q", variables, got, err, want)
		}
	}
}
