package node

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/node/config"
)

const (
	proxyV1      = "PROXY TCP4 127.0.0.1 127.0.0.1 40000 7080\r\n"
	proxyV2Local = "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00"
)

func startBehind(t *testing.T, proxies ...string) *Node {
	t.Helper()
	c := config.Dev()
	c.DataDir = t.TempDir()
	c.StreamAddr = "127.0.0.1:0"
	c.HTTPAddr = "127.0.0.1:0"
	c.ManagementAddr = "127.0.0.1:0"
	c.Broker.Proxies = proxies
	c.Broker.LoopbackUsers = []string{"guest"}
	n, err := Start(t.Context(), c, "1.2.3", hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Stop(context.Background()) })
	return n
}

// wantProbe sends a request as guest after a header.
func wantProbe(t *testing.T, addr, header, path string, want int) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = fmt.Fprintf(conn, "%sGET %s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n\r\n", header, path)
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatalf("%s after %q: %v", path, header, err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != want {
		t.Errorf("%s after %q: %s, want %d", path, header, answer.Status, want)
	}
}

// Amazon's NLB sends the PROXY header with its probes too, and HAProxy does not.
func TestProbes_mayHaveAProxyHeader(t *testing.T) {
	at := startBehind(t, "127.0.0.1").Addresses()
	for _, header := range []string{"", proxyV1, proxyV2Local} {
		wantProbe(t, at.HTTP, header, "/readyz", 200)
	}
	wantProbe(t, at.HTTP, "PROXY nonsense\r\n", "/readyz", 400)
	wantProbe(t, at.Management, "", "/api/overview", 200)
	wantProbe(t, at.Management, proxyV1, "/api/overview", 401) // a balancer's client is not local
	wantProbe(t, startBehind(t, "127.0.0.2").Addresses().HTTP, proxyV1, "/readyz", 400)
}

// A drained node stays ready for an orchestrator, which would otherwise stop its rollout.
func TestProbes_followDraining(t *testing.T) {
	n := startBehind(t)
	for _, want := range []int{200, 503, 200} {
		if err := n.cluster.Members().Drain(t.Context(), n.cluster.Node(), want == 503); err != nil {
			t.Fatal(err)
		}
		wantProbe(t, n.Addresses().HTTP, "", "/readyz?for=balancer", want)
		wantProbe(t, n.Addresses().HTTP, "", "/readyz", 200)
	}
	wantProbe(t, n.Addresses().HTTP, "", "/readyz?for=ballancer", 400)
}

func TestProbes_followTheBrokersSuspension(t *testing.T) {
	n := startBehind(t)
	for _, reason := range []broker.Suspension{broker.StalledDisk, broker.StaleMetadata, broker.RemovedNode} {
		n.broker.Suspend(reason, true)
		wantProbe(t, n.Addresses().HTTP, "", "/readyz", http.StatusServiceUnavailable)
		wantProbe(t, n.Addresses().HTTP, "", "/healthz", http.StatusOK)
		n.broker.Suspend(reason, false)
		wantProbe(t, n.Addresses().HTTP, "", "/readyz", http.StatusOK)
	}
}
