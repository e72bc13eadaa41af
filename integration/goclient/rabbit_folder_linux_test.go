package goclient

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp"
)

var recordFolders = flag.Bool("record-folders", false, "keep the small folders for TestImport_foldersOfRabbitMQ")

var folderPublishers = []string{"early", "plain", "mixed"}

// folderConsumers leaves "slow" out where retention has passed it, because RabbitMQ then forgets it.
func folderConsumers(stream string) []string {
	if stream == "retained" {
		return []string{"fast"}
	}
	return []string{"slow", "fast"}
}

// fillFolder writes rounds of plain, filtered and batched messages, and stores offsets in between. The
// references "early" and "slow" appear only at the start. It returns the offset after the last message.
func fillFolder(t *testing.T, conn *client.Conn, stream string, rounds, perRound, size int) (end uint64) {
	ctx, publishers := t.Context(), map[string]*client.Publisher{}
	for _, name := range folderPublishers {
		publishers[name] = must(conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: stream, Reference: name}))
	}
	var id uint64
	body := func() []byte {
		id++
		return amqp.AppendData(nil, fmt.Append(bytes.Repeat([]byte("."), size), id))
	}
	send := func(name string, i int) {
		switch p, message := publishers[name], body(); {
		case name == "mixed" && i%3 != 0:
			must(0, p.SendSubBatch(id+1, []chunk.Compression{chunk.CompressionNone, chunk.CompressionGzip}[i%2], message, body()))
		case name == "plain" && i%2 == 0:
			must(0, p.SendFiltered(id, "eu", message))
		default:
			must(0, p.Send(id, message))
		}
	}
	store := func(reference string, offset uint64) {
		must(0, conn.StoreOffset(reference, stream, offset))
		rig.Eventually(t, "the offset is stored", func() bool {
			got, err := conn.QueryOffset(ctx, reference, stream)
			return err == nil && got == offset
		})
	}
	for round := range rounds {
		name := folderPublishers[min(round, 1+round%2)]
		for i := range perRound {
			send(name, i)
		}
		must(0, publishers[name].Drain(ctx))
		if round == 0 {
			store("slow", 0)
		} else if round%3 != 0 {
			store("fast", uint64(round*perRound))
		}
	}
	// Only reading shows where the last chunk ends.
	must(0, rig.ReadRecords(ctx, conn, stream, wire.OffsetSpec{Type: wire.OffsetLast}, 0, func(r client.Record) error {
		end = uint64(r.Offset) + 1
		return nil
	}))
	store("fast", end-3)
	return end
}

// Clients see the same in an imported stream as they saw in RabbitMQ.
func TestRabbitMQ_foldersAreImported(t *testing.T) {
	addr := "127.0.0.1:" + freePort()
	peer, n := startRabbit(t, "stream.listeners.tcp.1 = "+addr, "stream.advertised_host = 127.0.0.1"), harness.Start(t)
	var theirs *client.Conn
	rig.Retry(t, rig.UsableWithin, func() (err error) {
		theirs, err = client.Dial(t.Context(), client.Config{Addr: addr})
		return err
	})
	defer theirs.Abort()
	streams := []struct {
		name                   string
		arguments              map[string]string
		rounds, perRound, size int

		end      uint64
		portrait string
	}{
		{name: "whole", arguments: map[string]string{"stream-max-segment-size-bytes": "2000"}, rounds: 20, perRound: 6},
		{name: "retained", arguments: map[string]string{"stream-max-segment-size-bytes": "1000", "max-length-bytes": "3000"}, rounds: 30, perRound: 6},
		{name: "large", arguments: map[string]string{"stream-max-segment-size-bytes": "20000000"}, rounds: 8, perRound: 3000, size: 2000},
	}
	for i := range streams {
		s := &streams[i]
		must(0, theirs.Create(t.Context(), s.name, s.arguments))
		s.end = fillFolder(t, theirs, s.name, s.rounds, s.perRound, s.size)
	}
	for i := range streams { // RabbitMQ's retention has run by now
		s := &streams[i]
		s.portrait = rig.Portrait(t, theirs, s.name, s.end, folderPublishers, folderConsumers(s.name))
	}
	peer.kill()
	ours := rig.Dial(t, n)
	defer ours.Abort()
	for _, s := range streams {
		folder := must(filepath.Glob(filepath.Join(peer.dir, "rabbit@localhost", "stream", "__"+s.name+"_*")))[0]
		t.Log(folder, "\n", n.Run(t, "stream", "import", folder, s.name).Want(0))
		if got := rig.Portrait(t, ours, s.name, s.end, folderPublishers, folderConsumers(s.name)); got != s.portrait {
			t.Errorf("%s differs:\n%.2000s\nRabbitMQ gave:\n%.2000s", s.name, got, s.portrait)
		}
		if recorded := "../cases/backups/testdata/rabbitmq/" + s.name; *recordFolders && s.size == 0 {
			must(0, os.RemoveAll(recorded))
			must(0, os.CopyFS(recorded, os.DirFS(folder)))
			must(0, os.WriteFile(recorded+".txt", []byte(s.portrait), 0o644))
		}
	}
}
