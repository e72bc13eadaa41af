package terminal

import (
	"errors"
	"strings"
	"testing"
)

func TestFail_keepsTheCause(t *testing.T) {
	cause := errors.New("no")
	if err := Fail(Failed, "%s: %w", "a\nb", cause); !errors.Is(err, cause) || err.Error() != `$'a\012b': no` {
		t.Errorf("%q hides its cause", err)
	}
}

func TestReport_hidesPasswordsOfURLs(t *testing.T) {
	for text, want := range map[string]string{
		`--count is "amqp://ann:se/c@ret@host:5672/v", but must be a number`: `--count is "amqp://ann:xxxxx@host:5672/v", but must be a number`,
		`unknown shorthand flag: 'x' in -xhttp://:token@host`:                `unknown shorthand flag: 'x' in -xhttp://:xxxxx@host`,
		`GET http://host:7090/users/ann@example.com failed`:                  `GET http://host:7090/users/ann@example.com failed`,
	} {
		var out strings.Builder
		Report(&out, Usage("%s", text).Because(text))
		if strings.Count(out.String(), want) != 2 {
			t.Errorf("got %q, want %q twice", out.String(), want)
		}
	}
}
