package terminal

import (
	"bytes"
	"encoding/json"
	"io"
	"math"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestJSONLog(t *testing.T) {
	for _, row := range []struct{ value, want any }{
		{7, 7.0}, {true, true}, {nil, nil}, {1500 * time.Millisecond, "1.5s"}, {io.EOF, "EOF"}, {math.NaN(), "NaN"},
		{struct{ hidden int }{3}, "{3}"}, {hclog.Fmt("%03d", 4), "004"}, {time.Unix(0, 0).UTC(), "1970-01-01T00:00:00Z"},
		{"\"}\n{\x1b\u009b\u202e", "\"}\n{\x1b\u009b\u202e"}, {"\xff", "\ufffd"},
	} {
		var out bytes.Buffer
		log := JSONLog("millrace", hclog.Info, &EscapingWriter{To: &out}).Named("raft").With("implied", row.value)
		log.Debug("below the level")
		log.Warn("hello", "given", row.value)
		var got map[string]any
		err := json.Unmarshal(out.Bytes(), &got)
		if err != nil || bytes.Count(out.Bytes(), []byte("\n")) != 1 || got["given"] != row.want || got["implied"] != row.want ||
			got["@module"] != "millrace.raft" || got["@level"] != "warn" || got["@message"] != "hello" {
			t.Errorf("%#v gives %s (%v)", row.value, out.String(), err)
		}
	}
}
