package client

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
)

func TestParseURL(t *testing.T) {
	for text, want := range map[string]string{
		"rabbitmq-stream://h":                           "[h:5552]    false",
		" RabbitMQ-Stream+TLS://h/\r\n":                 "[h:5551]    true",
		"rabbitmq-stream://u:p%2F%40,:@a:1,[::1],b/%2f": "[a:1 [::1]:5552 b:5552] u p/@,: / false",
		"rabbitmq-stream://u@h/shop":                    "[h:5552] u  shop false",
		"h:5552":                                        "", "amqp://u:secret@h": "", "rabbitmq-stream://": "",
		"rabbitmq-stream://u:secret": "", "rabbitmq-stream://u:12/secret@h": "", "rabbitmq-stream://u:secret%@h": "",
		"rabbitmq-stream://u:1#secret@h": "", "rabbitmq-stream://:secret@h": "", "rabbitmq-stream://h:65536": "",
		"rabbitmq-stream://a,": "", "rabbitmq-stream://::1": "", "rabbitmq-stream://h?heartbeat=1": "", "rabbitmq-stream://h/a/b": "",
	} {
		cfg, err := ParseURL(text)
		got := fmt.Sprintf("%v %s %s %s %t", cfg.addresses(), cfg.User, cfg.Password, cfg.VirtualHost, cfg.TLS != nil)
		if want == "" && (!errors.Is(err, ErrURL) || strings.Contains(err.Error(), "secret")) || want != "" && got != want {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestParseURL_namesTheCause(t *testing.T) {
	for rest, want := range map[string]string{
		"a:5552,rabbitmq-stream://b:5552":                        "only the hosts",
		"u:secret@a/shop, RabbitMQ-Stream+TLS://u:secret@b/shop": "only the hosts",
		"h?heartbeat=30":               "parameters",
		"u:secret@h/shop?heartbeat=30": "parameters",
		"u:secret@h/shop/":             "slash after",
		"u:secret@h/%2F/":              "slash after",
		"u:secret?@h":                  "percent-encoding",
		"u:secret://@h":                "percent-encoding",
		"u:1/secret@h/":                "percent-encoding",
		"h//":                          "percent-encoding",
		"h/a/b":                        "percent-encoding",
	} {
		_, err := ParseURL("rabbitmq-stream://" + rest)
		if !errors.Is(err, ErrURL) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want %q", rest, err, want)
		}
	}
}

func FuzzParseURL(f *testing.F) {
	f.Fuzz(func(t *testing.T, text string) {
		cfg, err := ParseURL(text)
		if err != nil {
			return
		}
		for _, addr := range cfg.addresses() {
			if host, _, err := net.SplitHostPort(addr); err != nil || host == "" {
				t.Errorf("%q gives the address %q: %v", text, addr, err)
			}
		}
	})
}
