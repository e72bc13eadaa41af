package node

import (
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
)

const salesPath = "/api/v1/streams/%2F/sales"

func TestSuperStreamName_forOffsets(t *testing.T) {
	n := startWithSales(t)
	n.must("POST /console/streams/%2F/sales-0/messages", `{"body":"x"}`)
	n.must("PUT "+salesPath+"-1/tracking/half", `{"offset":0}`)
	n.subscribe("sales-1", map[string]string{"name": "busy"})
	for _, row := range []struct {
		method, target, body, want string
		changes                    int
	}{
		{"PUT", "app", `{"offset":0}`, "400", 0},
		{"PUT", "app?dry_run=true", `{"at":"next"}`, "200 note new-name", 0},
		{"PUT", "app", `{"at":"next"}`, "200 note new-name", 2},
		{"PUT", "half", `{"at":"next","dry_run":true}`, "200", 0},
		{"PUT", "busy?accept=", `{"at":"next"}`, "412 refuses connected", 0},
		{"PUT", "busy?accept=connected,new-name", `{"at":"next"}`, "200 accepted connected", 3},
		{"GET", "half", "", "200", 0},
		{"DELETE", "half?dry_run=true", "", "200", 0},
		{"DELETE", "half", "", "200", 1},
		{"DELETE", "half", "", "404", 0},
	} {
		before := len(n.changes())
		n.wantFindings(row.method+" "+salesPath+"/tracking/"+row.target, row.body, row.want)
		if added := n.changes()[before:]; len(added) != row.changes {
			t.Errorf("%s %s has changed %q", row.method, row.target, added)
		}
	}
	got := answerOf[admin.PartitionResults](n, "GET /api/v1/stream/reference?vhost=%2F&stream=sales&reference=app", "").Partitions
	if len(got) != 2 || got[1].Stream != "sales-1" || !strings.Contains(string(got[1].Result), admin.StateUnstored) {
		t.Errorf("%s", got)
	}
}

func TestSuperStreamName_forRetentionAndTrim(t *testing.T) {
	n := startWithSales(t)
	n.must("POST /console/streams/%2F/sales-0/messages", `{"body":"x"}`)
	n.must("POST /console/streams/%2F/sales-1/messages", `{"body":"x"}`)
	for _, row := range []struct {
		method, target, body string
		status, changes      int
	}{
		{"GET", "retention", "", 404, 0}, // released commands need these three answers
		{"PUT", "retention", `{"max-age":"1D"}`, 404, 0},
		{"POST", "trim", `{"all":true}`, 404, 0},
		{"GET", "retention?partitions=all&max-age=1D", "", 200, 0},
		{"PUT", "retention?partitions=all", `{"max-age":"soon"}`, 400, 0},
		{"PUT", "retention?partitions=all", `{"max-age":"1D"}`, 200, 2},
		{"POST", "retention/run?partitions=all", "", 200, 2},
		{"POST", "trim?partitions=0", `{"all":true}`, 400, 0},
		{"POST", "trim?partitions=all", `{"before_offset":1}`, 400, 0},
		{"POST", "trim?partitions=all&dry_run=true", `{"all":true}`, 200, 0},
		{"POST", "trim?partitions=all", `{"all":true}`, 200, 2},
	} {
		before := len(n.changes())
		n.wantStatus(row.method+" "+salesPath+"/"+row.target, row.body, row.status)
		if added := n.changes()[before:]; len(added) != row.changes {
			t.Errorf("%s %s has changed %q", row.method, row.target, added)
		}
	}
}

func TestSuperStreamName_meansNothingElse(t *testing.T) {
	n := startWithSales(t)
	n.must("POST /api/v1/exchanges", `{"name":"events","type":"direct"}`)
	n.must("POST /api/v1/bindings", `{"exchange":"events","destination":"sales-0"}`)
	n.wantStatus("POST /api/v1/streams/%2F/events/trim?partitions=all", `{"all":true}`, http.StatusNotFound)

	n.must("POST /api/v1/users", `{"name":"tenant","password":"tenant-password","tags":["policymaker"]}`)
	n.login = "tenant:tenant-password"
	if res, text := n.send("GET "+salesPath+"/retention", ""); res.StatusCode != http.StatusNotFound || strings.Contains(text, "super") {
		t.Errorf("another tenant gets %s", text)
	}

	n.login = "guest:guest"
	n.must("PUT /api/queues/%2F/sales", `{"durable":true,"arguments":{"x-queue-type":"stream","x-max-age":"1s"}}`)
	if got := answerOf[admin.Retention](n, "GET "+salesPath+"/retention?partitions=all", ""); got.MaxAgeMS != 1000 {
		t.Errorf("the stream of that name has %+v", got)
	}
}

func TestSuperStreamName_inMetrics(t *testing.T) {
	n := startWithSales(t)
	c, err := client.Open(t.Context(), client.Config{Addr: n.Addresses().Stream}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Publish(t.Context(), "sales-1", client.Message{Body: make([]byte, 77_700)}); err != nil {
		t.Fatal(err)
	}
	n.await("GET /metrics", "", "millrace_published_bytes_total 777")
	n.await("GET /metrics/streams", "", `millrace_stream_partition_info{vhost="/",stream="sales-1",super_stream="sales"} 1`)
}
