package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin/console"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Each way to publish over HTTP counts in the metrics of the stream's leader.
func TestPublish_countsInTheMetrics(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	n.Run(t, "stream", "create", "s").Want(0)
	for i, way := range []struct {
		target string
		body   any
	}{
		{"/console/stream/messages?vhost=/&stream=s", console.NewMessage{Body: "a", Filter: "red"}},
		{n.Management + "/api/exchanges/%2F/amq.default/publish", `{"properties":{},"routing_key":"s","payload":"b","payload_encoding":"string"}`},
	} {
		harness.Must(t, n.Request("POST", way.target, way.body).Failure())
		for _, series := range []string{"millrace_published_messages_total", "millrace_confirmed_messages_total"} {
			rig.Eventually(t, fmt.Sprintf("%s is %d after %s", series, i+1, way.target), func() bool {
				got, err := n.Metric("/metrics", series)
				return err == nil && got == float64(i+1)
			})
		}
	}
	n.Run(t, "consume", "s", "--offset", "first", "--count", "2").Want(0, "a\nb\n")
}

// A request without a key, or with an empty one, stores none.
func TestPublish_storesTheKey(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	n.Run(t, "stream", "create", "s").Want(0)
	for _, body := range []string{`{"body":"a","key":"customer-7","properties":[["subject","paid"]]}`, `{"body":"b"}`, `{"body":"c","key":""}`} {
		harness.Must(t, n.Request("POST", "/console/stream/messages?vhost=/&stream=s", body).Failure())
	}
	all := n.Run(t, "consume", "s", "--offset", "first", "--count", "3", "-o", "json").Want(0, `"x-routing-key":"customer-7"`, `"subject":"paid"`)
	if strings.Count(all, "annotations") != 1 {
		t.Errorf("only the first message may have annotations:\n%s", all)
	}
}
