//go:build cases

package bucket

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
)

// tableSize is above the messages of a cleaned table: 200 keys, and the tombstones of the last round.
const tableSize = 300

func holdersIn(t *testing.T, store objects.Config, value []byte) []string {
	t.Helper()
	paths, err := tables.Search(strings.TrimPrefix(store.URL, "file://"), value)
	harness.Must(t, err)
	return paths
}

// The saved copy of a compact topic shrinks, and a deleted key's value leaves the bucket. A restore and a take-over get
// every key's last value, and the topic is never tiered, whatever the local limits say.
func TestTable_shrinksAndIsErased(t *testing.T) {
	t.Parallel()
	store := folderStore(t)
	flags := []string{"--bucket-keep-deleted=2s", "--bucket-local-max-bytes=64KiB"}
	old := startTableSaver(t, store, flags...)
	old.create("other")
	w := newTableWriter(t)
	w.create(old.Node, append(cleanedOften, "max.compaction.lag.ms=4000")...)
	secret := secretRecord()
	w.put(old.Node, secret)
	w.churn(old.Node, 3000)
	w.awaitBucket(old.Node, tableSize)
	if len(holdersIn(t, store, secret.Value)) == 0 {
		t.Fatal("the search does not find a value that the table has")
	}

	w.put(old.Node, &kgo.Record{Key: secret.Key})
	w.churn(old.Node, 10)
	deleted := time.Now()
	rig.Retry(t, 2*rig.UsableWithin, func() error {
		if paths := holdersIn(t, store, secret.Value); len(paths) > 0 {
			return fmt.Errorf("T5: a deleted value is still in %q", paths)
		}
		return nil
	})
	t.Logf("FIGURE the value left the bucket %v after its deletion, with a maximum lag of 4s and a keep_deleted of 2s", time.Since(deleted).Round(time.Second))
	w.awaitBucket(old.Node, tableSize)
	old.run(0, "bucket verify --read")
	old.run(0, "status")
	harness.StartCommand(t, nil, reading(store, "bucket list", "", "")...).Finish().Want(0, old.folderName()[1:])
	last := string(w.written[len(w.written)-1].Value)
	if out := cat(t, store, tableStream).Want(0, last); strings.Contains(out, "address") {
		t.Error("T1: bucket cat prints a deleted value")
	}
	wantLines(t, cat(t, store, tableStream+" --last 150").Want(0, last), 150)
	folder := old.folderName()
	old.Node.Kill()

	copied := saverOf(t, harness.Start(t, harness.WithKafka), store)
	copied.restore(store, folder, "").WantData("T1")
	w.want(copied.Node)

	s := startTableSaver(t, store, flags...)
	s.restore(store, folder, takeOver).WantData("T1")
	w.awaitBucket(s.Node, tableSize)
	w.want(s.Node)
	w.churn(s.Node, 3000)
	w.awaitBucket(s.Node, tableSize)
	w.want(s.Node)
	s.run(0, "bucket verify --read")
}

// A bucket is configured for a topic that is thinned already. Later, every moment can be restored, although the cleaner
// has removed the values that the keys had then.
func TestTable_everyMomentIsRestored(t *testing.T) {
	t.Parallel()
	n := harness.Start(t, append([]string{harness.WithKafka}, rig.RetainOften...)...)
	w := newTableWriter(t)
	w.create(n, cleanedOften...)
	w.churn(n, 1000)
	w.awaitCleaned(n, tableSize)
	store := folderStore(t)
	n.Stop()
	n.AddArgs(saverFlags(store)...)
	n.Restart()
	s := saverOf(t, n, store)
	w.awaitBucket(n, tableSize)

	w.churn(n, 1500)
	then := *w
	moment := chunk.Timestamp(time.Now().UnixMilli())
	time.Sleep(10 * time.Millisecond) // so that the next chunk is later
	w.churn(n, 1500)
	w.awaitBucket(n, tableSize)
	copied := saverOf(t, harness.Start(t, harness.WithKafka), store)
	copied.restore(store, s.folderName(), "--until @"+restoring.TimeText(moment)).WantData("T1")
	then.want(copied.Node)
	copied.restore(store, s.folderName(), "--only "+tableStream+" --as early --before-offset 500").Want(7, "compact")
}

// The cleaner waits while the bucket is down, and says so.
func TestTable_waitsForTheBucket(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	store := testStore{Config: server.Config, server: server}
	s := startTableSaver(t, store.Config)
	s.create("other")
	w := newTableWriter(t)
	w.create(s.Node, cleanedOften...)
	start := store.stop(t)
	w.churn(s.Node, 2000)
	rig.Retry(t, rig.UsableWithin, func() error {
		if c := s.Describe(tableStream).Cleaning; c == nil || !strings.Contains(c.Cause, "bucket") {
			return fmt.Errorf("the cleaner reports %+v", c)
		}
		return nil
	})
	if got := w.want(s.Node); got != len(w.written) {
		t.Errorf("T1: the cleaner has left %d of %d records, which the bucket lacks", got, len(w.written))
	}
	start()
	w.awaitBucket(s.Node, tableSize)
}

// A tiered topic does not become compact, because a reader that came from the bucket could miss a tombstone.
func TestTable_isNotMadeOfATieredTopic(t *testing.T) {
	t.Parallel()
	s := startTableSaver(t, folderStore(t), "--bucket-local-max-bytes=64KiB")
	s.create("other")
	w := newTableWriter(t)
	w.create(s.Node)
	w.churn(s.Node, 3000)
	s.awaitSomeHistory(tableStream)
	rig.Retry(t, rig.UsableWithin, func() error {
		if refusal := w.configure(s.Node, "cleanup.policy=compact"); !strings.Contains(refusal, "only the bucket has") {
			w.configure(s.Node, "cleanup.policy=delete")
			return fmt.Errorf("the answer is %q", refusal)
		}
		return nil
	})
	if got := w.want(s.Node); got != len(w.written) {
		t.Errorf("V1: the topic has %d of %d records", got, len(w.written))
	}
}

// The first segment of a sole replica is damaged. The bucket has old values there, whose tombstones have expired in later
// segments of the log. So a reader stays with the bucket.
func TestTable_soleReplicaIsReadFromTheBucket(t *testing.T) {
	t.Parallel()
	s := startTableSaver(t, folderStore(t))
	s.create("other")
	w := newTableWriter(t)
	w.create(s.Node, append(cleanedOften, "cleanup.policy=compact,delete", "retention.ms=86400000")[1:]...) // an age limit keeps the units apart
	w.put(s.Node, &kgo.Record{Key: []byte("first"), Value: []byte("stays")}, secretRecord(), secretRecord())
	w.awaitCleaned(s.Node, 3)
	w.put(s.Node, &kgo.Record{Key: []byte("customer")}, &kgo.Record{Key: []byte("last"), Value: []byte("stays")})
	w.awaitCleaned(s.Node, 3)
	w.awaitBucket(s.Node, 6)
	s.Restart(func() {
		s.Node.Stop()
		files, err := filepath.Glob(filepath.Join(s.Node.DataDir, "streams", segfile.Hash(tableStream)+"-*", "*.seg"))
		harness.Must(t, err)
		for _, file := range files {
			if data, _ := os.ReadFile(file); tables.Holds(data, []byte("first")) {
				harness.Must(t, harness.Flip(file, 8*int64(strings.Index(string(data), "first"))))
			}
		}
	})
	if got := w.want(s.Node); got != len(w.written) {
		t.Errorf("the reader has got %d records, so they are not from the bucket", got)
	}
}

// Leaders are killed during rounds and uploads, while a standby follows and saves to a bucket of its own. The standby is
// away now and then, so it gets thinned chunks. Both buckets then give every key's last value.
func TestTable_throughKills(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	store, standbyStore := folderStore(t), folderStore(t)
	flags := []string{harness.WithKafka, "--kafka-anonymous-user=guest", "--bucket-keep-deleted=5s"}
	c := harness.StartCluster(t, 3, saverFlags(store, flags...)...)
	w := newTableWriter(t)
	w.create(c.Nodes[0], "cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0", "max.compaction.lag.ms=4000")
	w.churn(c.Nodes[0], 2000)
	w.awaitCleaned(c.Nodes[0], tableSize)
	standby := startTableSaver(t, standbyStore, "--bucket-keep-deleted=5s")
	primary := rig.Site{T: t, Node: c.Nodes[0]}
	primary.Run("user add mover --tags administrator")
	rig.Site{T: t, Node: standby.Node}.Run("mirror create dr --all", "--from-http="+strings.Replace(primary.HTTP, "//", "//mover@", 1))
	for round := range 12 {
		leader := c.Leader(tableStream)
		if round%3 == 0 {
			standby.Node.Kill()
		}
		w.churn(leader, 2000)
		time.Sleep(time.Duration(w.random.IntN(3000)) * time.Millisecond) // the kill comes at any step of a round or an upload
		leader.Kill()
		w.churn(c.Others(leader)[0], 2000)
		c.Restart(leader)
		if round%3 == 0 {
			w.awaitCleaned(leader, tableSize)
			standby.Node.Restart()
		}
	}
	for _, site := range []struct {
		nodes []*harness.Node
		store objects.Config
		code  int // a standby's compact topics may always be ahead of its other streams
	}{{[]*harness.Node{standby.Node}, standbyStore, 8}, {c.Nodes, store, 0}} {
		w.awaitBucket(site.nodes[0], tableSize)
		for _, n := range site.nodes {
			n.Kill()
		}
		copied := saverOf(t, harness.Start(t, harness.WithKafka), site.store)
		copied.restore(site.store, "", "").Want(site.code, "restored 1 stream")
		records := w.want(copied.Node)
		successor := startTableSaver(t, site.store)
		successor.restore(site.store, "", takeOver).Want(site.code, "took over 1 stream")
		w.want(successor.Node)
		t.Logf("FIGURE a restore has %d of %d records, with every key's last value", records, len(w.written))
	}
}
