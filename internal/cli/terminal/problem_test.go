package terminal

import (
	"errors"
	"testing"
)

func TestFail_keepsTheCause(t *testing.T) {
	cause := errors.New("no")
	if err := Fail(Failed, "%s: %w", "a\nb", cause); !errors.Is(err, cause) || err.Error() != `$'a\012b': no` {
		t.Errorf("%q hides its cause", err)
	}
}
