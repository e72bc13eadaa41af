package node

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/admin"
)

func TestAdminBulk(t *testing.T) {
	sent := admin.PeerRequest{Method: "POST", Target: "/x", User: "a\nb", Body: []byte("\xff\n\x00"), Bulk: true}
	if got, ok := decodeAdmin(encodeAdmin(sent)); !ok || got.User != sent.User || !bytes.Equal(got.Body, sent.Body) {
		t.Errorf("got %+v, %v", got, ok)
	}
	for _, bad := range []string{"", "\n", "{}", "{\n}", "[]\nbody"} {
		if _, ok := decodeAdmin(methodAdminBulk, []byte(bad)); ok {
			t.Errorf("%q was accepted", bad)
		}
	}
}
