package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
)

const (
	addBinding = "POST /api/v1/bindings"
	thirdSales = `{"exchange":"sales","destination":"sales-2","key":"2"}`
)

// wantNames checks the consumer names of sales-2.
func (n *apiNode) wantNames(query string, want ...string) {
	n.t.Helper()
	var names []string
	for _, e := range answerOf[[]admin.TrackingEntry](n, "GET /api/v1/streams/%2F/sales-2/tracking"+query, "") {
		names = append(names, e.Name)
	}
	if !slices.Equal(names, want) {
		n.t.Errorf("the names with %q are %q, want %q", query, names, want)
	}
}

func (n *apiNode) wantNote(call, body, part string) {
	n.t.Helper()
	status, list := n.findings(call, body)
	if status[0] != '2' || !slices.ContainsFunc(list, func(f admin.Finding) bool { return strings.Contains(f.Text, part) }) {
		n.t.Errorf("%s: %s without %q: %+v", call, status, part, list)
	}
}

// A group that is only connected may want live messages, so it must get no backlog.
func TestBind_remembersAStartForTheNamesOfAllPartitions(t *testing.T) {
	n := startWithSales(t)
	n.must("POST /api/v1/streams", `{"name":"sales-2"}`)
	for _, path := range []string{"sales/tracking/billing", "sales/tracking/live", "sales-0/tracking/partial"} {
		n.must("PUT /api/v1/streams/%2F/"+path, `{"at":"first"}`)
	}
	for _, partition := range []string{"sales-0", "sales-1"} {
		n.subscribe(partition, map[string]string{"name": "dashboard", "single-active-consumer": "true"})
	}
	n.wantNote(addBinding+"?dry_run=true", thirdSales, "stream grow")
	n.wantNames("?remembered=true")
	n.must(addBinding, thirdSales)
	n.wantNames("?remembered=true", "billing")
	n.wantNames("") // the Java client would prefer an offset to first
}

func TestBind_storesNothingInAUsedStream(t *testing.T) {
	n := startWithSales(t)
	n.must("POST /api/v1/streams", `{"name":"sales-2"}`)
	n.must("POST /console/streams/%2F/sales-2/messages", `{"body":"x"}`)
	n.must("PUT /api/v1/streams/%2F/sales/tracking/billing", `{"at":"first"}`)
	n.wantNote(addBinding, thirdSales, "no start")
	n.wantNames("?remembered=true")
}

func TestImport_notesNewPartitionsUnlessGrowHasAddedThem(t *testing.T) {
	larger := startWithSales(t)
	larger.must(growSales, `{"partitions":3}`)
	file := larger.must("GET /api/definitions/%2F", "")
	startWithSales(t).wantNote("POST /api/definitions/%2F", file, "stream grow")

	n := startWithSales(t)
	n.must("PUT /api/v1/streams/%2F/sales/tracking/billing", `{"at":"first"}`)
	n.must(growSales, `{"partitions":3}`)
	n.wantFindings("POST /api/definitions/%2F", file, "204")
	n.wantPartitions("sales-0 sales-1 sales-2")
	n.wantNames("", "billing")
}
