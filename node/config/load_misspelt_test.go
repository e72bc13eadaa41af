package config

import (
	"errors"
	"strings"
	"testing"
)

func prefixed(variables string) (environ []string) {
	for variable := range strings.FieldsSeq(variables) {
		environ = append(environ, envPrefix+variable)
	}
	return environ
}

func TestLoad_misspeltVariableStopsTheStart(t *testing.T) {
	for variables, want := range map[string]string{
		"KAFKA_ADDR=:9092":                   "MILLRACE_KAFKA__ADDR",
		"KAFKA_TLS_ADDR=:9093":               "MILLRACE_KAFKA__TLS__ADDR",
		"DEFAULT_DATA_DIR=/data":             "MILLRACE_DEFAULT_DATA__DIR",
		"BOOTSTRAP_ADMIN_PASSWORD=s3cret":    "MILLRACE_BOOTSTRAP__ADMIN_PASSWORD",
		"BUCKET_URL=s3://backups/prod":       "MILLRACE_BUCKET__URL",
		"DATA_DIR=/mnt DEFAULT_DATA__DIR=/a": "MILLRACE_DATA__DIR", // the image's default is nobody's choice
		"DATA_DIR=/mnt DATA__DIR=":           "MILLRACE_DATA__DIR",

		"DATA_DIR=/mnt DATA__DIR=/mnt":                                                  "",
		"DEFAULT_DATA_DIR=/mnt DEFAULT_DATA__DIR=/a":                                    "",
		`KAFKA_ADDR= BUCKET_URL="" JOIN=none`:                                           "",
		"ADDR=a STREAM=a TLS=1 PASSWORD_FILE=a PORT=tcp://10.0.0.1:5552 SERVICE_HOST=a": "", // of the commands and of Kubernetes
	} {
		_, err := load(t, "", prefixed(variables))
		switch {
		case want == "" && err != nil:
			t.Errorf("%s: %v", variables, err)
		case want == "":
		case !errors.Is(err, ErrUnknownKey) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret"):
			t.Errorf("%s: got %v, want a refusal that names %s", variables, err, want)
		}
	}
}

// A start script may keep a value in a variable of its own, and pass it on.
func TestLoad_misspeltVariableBesideItsSetting(t *testing.T) {
	environ := prefixed("LOG_LEVEL=debug")
	if _, err := load(t, "", environ, "--log-level", "debug"); err != nil {
		t.Errorf("beside a flag: %v", err)
	}
	if _, err := load(t, "[log]\nlevel = \"debug\"", environ); err != nil {
		t.Errorf("beside a file: %v", err)
	}
}
