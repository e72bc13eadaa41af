package node

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/node/config"
)

// TestHealth_takesNoLockOfTheNode: whatever holds the node up, health checks are
// answered.
func TestHealth_takesNoLockOfTheNode(t *testing.T) {
	c := config.Dev()
	c.DataDir = t.TempDir()
	c.StreamAddr = "localhost:0"
	c.HTTPAddr = "localhost:0"
	c.ManagementAddr = ""
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	n, err := Start(ctx, c, "1.2.3", hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	n.metadata.mu.Lock()
	defer n.metadata.mu.Unlock()
	host := n.storage.hosting
	n.storage.hosting = nil // a health check that reaches for one of its locks panics
	defer func() { n.storage.hosting = host }()
	client := http.Client{Timeout: waitTimeout}
	// The clocks are compared once a second, by the first caller that asks for the time. So one check proves little.
	for end := time.Now().Add(1500 * time.Millisecond); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		for _, path := range []string{"/healthz", "/readyz"} {
			res, err := client.Get("http://" + n.Addresses().HTTP + path)
			if err != nil {
				t.Fatal(err)
			}
			_ = res.Body.Close()
			if res.StatusCode != http.StatusOK {
				t.Fatalf("%s answers %s", path, res.Status)
			}
		}
	}
}
