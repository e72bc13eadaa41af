package objects

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

func TestTransport_followsANewAuthority(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	var tr transport
	if err := tr.load(); err != nil { // without the server's authority
		t.Fatal(err)
	}
	tr.caFile = filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(tr.caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for attempt, trusted := range []bool{false, true} {
		response, err := (&http.Client{Transport: &tr}).Get(server.URL)
		if (err == nil) != trusted {
			t.Fatalf("attempt %d: %v", attempt+1, err)
		}
		if trusted {
			response.Body.Close()
		}
	}
}
