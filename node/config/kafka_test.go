package config

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestKafka_onlyDevIsLenient(t *testing.T) {
	strict, err := Load(Dev(), "", []string{"MILLRACE_KAFKA__AUTO_CREATE=false", "MILLRACE_KAFKA__ANONYMOUS_USER=none"}, new(pflag.FlagSet))
	if err != nil {
		t.Fatal(err)
	}
	for name, row := range map[string]struct {
		Config
		create, user string
	}{
		"server":     {Config: Server(), create: "off"},
		"dev":        {Config: Dev(), create: "on", user: "guest"},
		"strict dev": {Config: strict, create: "off"},
	} {
		if row.KafkaAutoCreate != row.create || row.KafkaAnonymousUser != row.user {
			t.Errorf("%s: auto_create is %q, and anonymous_user is %q", name, row.KafkaAutoCreate, row.KafkaAnonymousUser)
		}
	}
}

func TestKafka_compactTopicsIsIgnored(t *testing.T) {
	for _, value := range []string{"keep", "refuse"} {
		c, err := Load(Server(), "", []string{"MILLRACE_KAFKA__COMPACT_TOPICS=" + value}, new(pflag.FlagSet))
		if err != nil || len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], "MILLRACE_KAFKA__COMPACT_TOPICS") {
			t.Errorf("%s: %v, with the warnings %q", value, err, c.Warnings)
		}
	}
}

func TestKafka_wrongSettings(t *testing.T) {
	for variable, want := range map[string]string{
		"ADDR=9092":                          `kafka.addr: "9092" is not a host:port, such as localhost:9092`,
		"TLS__ADDR=:9093":                    "kafka.tls.addr: it needs tls.cert",
		"ADVERTISED=a":                       "not a host:port",
		"ADVERTISED=PLAINTEXT://a:9092":      "leave out the scheme",
		"ADDR=PLAINTEXT://:9092,SSL://:9093": "leave out the scheme",
		"ADDR=PLAINTEXT://a":                 "leave out the scheme",
		"ADVERTISED=a:0":                     "has no port",
		"ADVERTISED=0.0.0.0:9092":            "all interfaces",
		"TLS__ADVERTISED=[::]:9093":          "all interfaces",
		"AUTO_CREATE=maybe":                  "none of on, off",
	} {
		if _, err := Load(Server(), "", []string{"MILLRACE_KAFKA__" + variable}, new(pflag.FlagSet)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", variable, err, want)
		}
	}
}
