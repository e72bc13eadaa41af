package cli

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/mirror"
)

func TestReverseCommand_keepsTLS(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ source, addr, want string }{
		{"http://a:7080", "http://b:7080", "http://mover@b:7080 --from-password-file FILE"},
		{"https://a:7443", "http://localhost:7080", "https://mover@HOST:PORT --from-password-file FILE --from-ca CA_FILE"},
		{"https://a:7443", "https://b:7443", "https://mover@b:7443 --from-password-file FILE --from-ca CA_FILE"},
	} {
		feed := &mirror.Feed{Name: "dr", All: true, FromUser: "mover", FromHTTP: []string{c.source}}
		if got := reverseCommand(feed, c.addr); !strings.HasSuffix(got, c.want) {
			t.Errorf("from %s at %s: got %q, want it to end with %q", c.source, c.addr, got, c.want)
		}
	}
}
