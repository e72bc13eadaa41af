//go:build cases

package bucket

import (
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/integration/harness"
)

// The bucket gets a consumer's offset, but not the results that it has published before.
func TestRestore_noOffsetAheadOfOtherStreams(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	s := startSaver(t, server.Config)
	s.create("orders")
	invoices := s.create("invoices")
	s.Publish("orders", 10)
	s.Publish("invoices", 5)
	s.storeOffset("orders", 4)
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, invoices.String()) {
			objectstest.Down(w, r, nil)
		} else {
			store.ServeHTTP(w, r)
		}
	})
	s.Publish("invoices", 5)
	s.run(0, "tracking set orders billing 9 --yes")
	s.Publish("orders", 2)
	s.awaitSaved("orders")
	s.Node.Kill()

	back := saverOf(t, harness.Start(t), server.Config)
	if text := back.restore(server.Config, "", "").WantData("R3", "17 messages"); strings.Contains(text, "may be ahead") {
		t.Errorf("the restore leaves the rewind to the operator:\n%s", text)
	}
	back.want("orders", 0, 12, 4)
	back.restore(server.Config, "", "--only orders --as alone").Want(0)
	back.want("alone", 0, 12, 4)
	back.Publish("invoices", 8)
	wantLines(t, back.run(0, "consume invoices --offset 10"), 8)
}

// A stream that was not saved has lost all its messages. Its consumers know offsets all the same.
func TestRestore_unsavedStreamReusesNoOffset(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s := startSaver(t, config, "--bucket-streams", "^orders")
	s.create("orders")
	s.Create("invoices", "max-age", "3D", "max-length-bytes", "50000000")
	s.run(0, "stream retention invoices --set max-age=9d")
	s.Publish("orders", 10)
	s.Publish("invoices", 5)
	s.storeOffset("orders", 4)
	arguments := s.Describe("invoices").Arguments
	s.Node.Kill()

	back := saverOf(t, harness.Start(t), config)
	back.killAt("finish", reading(config, "restore", "", ""))
	restored := back.restore(config, "", "")
	back.Publish("invoices", 8)
	wantLines(t, back.run(0, "consume invoices --offset 5"), 8)
	restored.Want(8, "returns empty", "-- orders billing first")
	if got := back.Describe("invoices").Arguments; !maps.Equal(got, arguments) {
		t.Errorf("the stream has the arguments %v, want %v", got, arguments)
	}
}
