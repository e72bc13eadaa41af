//go:build cases

package bucket

import (
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/integration/harness"
)

// startBesideLost loses a cluster with ten messages. Its successor has uploaded an empty stream of the same name, as
// one with a definitions.file does.
func startBesideLost(t *testing.T, config objects.Config) (s *saver, lostFolder, ownFolder string) {
	old := startSaver(t, config)
	old.create("orders")
	old.Publish("orders", 10)
	old.awaitSaved("orders")
	lostFolder = old.folderName()
	old.Node.Kill()
	s = startSaver(t, config)
	s.create("orders")
	s.awaitSaved("orders")
	return s, lostFolder, s.folderName()
}

// The folder that a take-over leaves has only empty streams. No command takes it unless the URL names it.
func TestTakeOver_leavesItsFirstFolder(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s, lost, left := startBesideLost(t, config)
	s.restore(config, "", "--take-over --dry-run").WantData("R3", "would take over 1 stream, 10 messages")
	s.restore(config, "", takeOver+" --no-gap").WantData("R3", "took over 1 stream, 10 messages")

	s.restore(config, "", "--only orders --as copy").Want(3, "is this cluster's own", lost)
	wantLines(t, s.Node.Run(t, reading(config, "bucket cat", "", "orders")...).Want(0), 10)
	s.Node.Run(t, reading(config, "bucket list", "", "")...).Want(0, "left by a take-over")
	s.Node.Kill()

	third := startSaver(t, config)
	third.restore(config, "", "--take-over --dry-run").WantData("R3", "would take over 1 stream, 10 messages")
	third.restore(config, "", fmt.Sprint("--dry-run --inexact --until @", instant(t))).WantData("R3", "would restore 1 stream, 10 messages")
	// The take-over deleted the empty stream just before it left the folder, which may or may not have recorded that.
	preview := third.restore(config, left, "--dry-run")
	holds := "1 stream, 0 messages"
	if strings.Contains(preview.Text(), `a deleted stream "orders"`) {
		holds = "0 streams, 0 messages"
	}
	preview.Want(0, "would restore "+holds, left)
	third.restore(config, "", "--only orders").WantData("R3", "restored 1 stream, 10 messages", left)
}

// Applications may have written to the new cluster before the take-over.
func TestCat_namesALeftFolderWithMessages(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s, _, left := startBesideLost(t, config)
	s.create("early")
	s.Publish("early", 5)
	s.awaitSaved("early")
	s.Node.Run(t, "stream", "delete", "early", "--yes").Want(0)
	s.restore(config, "", takeOver).WantData("R3", "took over 1 stream, 10 messages")
	s.Node.Run(t, reading(config, "bucket cat", "", "early")...).Want(3, "ignores", left)
}

// The node dies after the store has taken its mark, and before the take-over begins. It then goes on in its own
// folder, which must count again.
func TestTakeOver_crashAfterTheMark(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	config := server.Config
	s, lost, own := startBesideLost(t, config)
	marked := make(chan struct{}, 1)
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method != http.MethodGet || !strings.Contains(r.URL.Path, "/left/") {
			store.ServeHTTP(w, r)
			return
		}
		marked <- struct{}{} // the node reads each upload back
		<-r.Context().Done()
	})
	command := harness.StartCommand(t, nil, append(reading(config, "restore", "", takeOver), "--addr", s.Node.HTTP)...)
	select {
	case <-marked:
	case <-command.Exited():
		t.Fatalf("the take-over has written no mark: %s", command.Err())
	}
	command.Signal(syscall.SIGKILL)
	<-command.Exited()
	s.Restart(func() {
		s.Node.Kill()
		server.Intercept(nil)
	})
	s.awaitLeases(3)
	s.create("refunds")
	s.Publish("refunds", 1)
	s.awaitSaved("refunds")
	startSaver(t, config).restore(config, "", "--dry-run").Want(2, "several clusters", lost, own)

	s.run(0, "stream delete refunds --now --yes")
	s.restore(config, "", takeOver).WantData("R3", "took over 1 stream, 10 messages")
	s.restore(config, "", "--only orders --as copy").Want(3, "is this cluster's own")
}

// Release 0.7 marks nothing. A restore then asks before it takes the folder without messages.
func TestRestore_besideAnUnmarkedFolder(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s, lost, left := startBesideLost(t, config)
	s.restore(config, "", takeOver).Want(0, "took over 1 stream")
	for _, key := range s.keys(left[1:] + "/left/") {
		harness.Must(t, s.store.Delete(t.Context(), key))
	}
	s.restore(config, "", "--only orders --as copy").Want(2, "several clusters", lost, left)
}
