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
		"KAFKA_ADDR=:9092":                                "MILLRACE_KAFKA__ADDR",
		"KAFKA_TLS_ADDR=:9093":                            "MILLRACE_KAFKA__TLS__ADDR",
		"DEFAULT_DATA_DIR=/data":                          "MILLRACE_DEFAULT_DATA__DIR",
		"BOOTSTRAP_ADMIN_PASSWORD=s3cret":                 "MILLRACE_BOOTSTRAP__ADMIN_PASSWORD",

		"KAFKA__ADDR=:9092 KAFKA__ADVERTISED=a:9092 KAFKA__AUTO_CREATE=on":              "",
		"KAFKA__ADDR=none KAFKA__ADVERTISED=a:9092":                                     "",
		"KAFKA__AUTO_CREATE=off KAFKA__ANONYMOUS_USER=none":                             "",
		"KAFKA_ADDR= JOIN=none":                                                         "",
		"ADDR=a STREAM=a TLS=1 PASSWORD_FILE=a PORT=tcp://10.0.0.1:5552 SERVICE_HOST=a": "", // of the commands and of Kubernetes
	} {
		var environ []string
		for variable := range strings.FieldsSeq(variables) {
			environ = append(environ, envPrefix+variable)
		}
		c, err := load(t, "", environ)
		got := strings.Join(c.Warnings, "\n")
		if err != nil || len(c.Warnings) != min(len(want), 1) || !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
			t.Errorf("%s: the warnings are %q (%v), want %q", variables, got, err, want)
		}
	}
}
