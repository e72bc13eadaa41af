package cli

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
)

func TestDescribe_escapesKafkaConfigs(t *testing.T) {
	var out strings.Builder
	err := describe(&out, admin.Stream{Name: "s", KafkaConfigs: map[string]string{"a\n": "\x1b[2J"}}, false)
	if text := out.String(); err != nil || !strings.Contains(text, "\nKafka ") || strings.Contains(text, "\x1b") || strings.Count(text, "\n") != 5 {
		t.Errorf("%q, %v", text, err)
	}
}
