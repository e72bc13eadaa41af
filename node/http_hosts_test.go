package node

import (
	"context"
	"encoding/json"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/node/config"
)

// TestServeOperators_refusesOtherNames: a page whose name was made to lead to this
// machine is nobody, though it knows guest's password.
func TestServeOperators_refusesOtherNames(t *testing.T) {
	c := config.Dev()
	c.DataDir = filepath.Join(t.TempDir(), "dev")
	c.HTTPHosts = []string{"proxy.example"}
	c.StreamAddr = "127.0.0.1:0"
	c.HTTPAddr = "127.0.0.1:0"
	c.ManagementAddr = "127.0.0.1:0"
	c.NodeAddr = "127.0.0.1:0"
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n, err := Start(ctx, c, "test", hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer n.Stop(ctx)
	for _, url := range []string{"http://" + n.Addresses().HTTP + "/api/v1/status", "http://" + n.Addresses().Management + "/api/connections"} {
		for host, want := range map[string]int{
			"": http.StatusOK, "localhost:1": http.StatusOK, "dev": http.StatusOK, "proxy.example:443": http.StatusOK,
			"rebound.example": http.StatusMisdirectedRequest, "rebound.example:7080": http.StatusMisdirectedRequest,
		} {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Host = host // none: the address's
			req.SetBasicAuth("guest", "guest")
			res, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			var said admin.Failure
			decoded := json.NewDecoder(res.Body).Decode(&said)
			res.Body.Close()
			if res.StatusCode != want {
				t.Errorf("%s as %q answers %d, want %d", url, host, res.StatusCode, want)
			}
			if want != http.StatusOK && (decoded != nil || !strings.Contains(said.Try, "http.hosts")) {
				t.Errorf("%s as %q says %+v (%v), want it to name http.hosts", url, host, said, decoded)
			}
		}
	}
}

// Operators read the list of members on other machines, where localhost would name the wrong node.
func TestMembers_nameTheHostOfAnOpenHTTPPort(t *testing.T) {
	c := config.Dev()
	c.DataDir = filepath.Join(t.TempDir(), "dev")
	c.HTTPAddr = ":0"
	c.StreamAddr = "127.0.0.1:0"
	c.NodeAddr = "127.0.0.1:0"
	c.ManagementAddr = ""
	c.AMQPAddr = ""
	c.AdvertisedHost = "127.0.0.1"
	n, err := Start(t.Context(), c, "test", hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer n.Stop(t.Context())
	res, err := http.Get("http://guest:guest@" + n.Addresses().HTTP + "/api/v1/cluster")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	var cluster admin.Cluster
	if err := json.NewDecoder(res.Body).Decode(&cluster); err != nil || len(cluster.Members) != 1 {
		t.Fatalf("%+v: %v", cluster, err)
	}
	if got := cluster.Members[0].Addresses["http"]; !strings.HasPrefix(got, "127.0.0.1:") {
		t.Errorf("the member's HTTP address is %s, want the host at which others reach it", got)
	}
}
