package node

import (
	"context"
	"errors"
	"io/fs"
	"syscall"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
)

// A disk can fail below a running node. If one stream can't be written, the others go on. If
// the node has lost its data directory or its metadata, it would have forgotten everything
// after its next start. So it leaves the cluster, whose other nodes elect new leaders, and
// its process stays to say why.

// diskFailure tells whether the disk has failed, and why.
func (n *Node) diskFailure() error {
	if n.replicas == nil {
		return nil
	}
	return n.replicas.DiskFailure()
}

// metadataFailed ends the node, or what it does with its disk if that is the reason.
func (n *Node) metadataFailed(why error) {
	if errors.Is(why, cluster.ErrDisk) {
		n.replicas.FailDisk(why)
		return
	}
	n.fail(why)
}

// diskFailed hears when the disk has failed, and when that is over (nil). final: this
// node can't go on before it starts anew.
func (n *Node) diskFailed(why error, final bool) {
	if why == nil {
		n.log.Info("the disk works again")
		return
	}
	n.log.Error("the disk has failed; messages that it can't keep are not confirmed", "error", why, "data", n.config.DataDir, "remedy", remedy(why, final))
	if final {
		clients := n.alarm.fail()
		n.serving.Go(func() { n.leave(clients) })
	}
}

// remedy is what an operator can do.
func remedy(why error, final bool) string {
	what := "repair the disk"
	switch {
	case errors.Is(why, segstore.ErrGone), errors.Is(why, fs.ErrNotExist):
		what = "put back what was moved, or unmount what lies over it"
	case vfs.Full(why):
		what = "make room, or raise the quota"
	case errors.Is(why, syscall.EMFILE), errors.Is(why, syscall.ENFILE):
		what = "raise the limit of open files (LimitNOFILE of the service)"
	case errors.Is(why, fs.ErrPermission):
		what = "give the files back to the user that the node runs as"
	case errors.Is(why, syscall.EROFS):
		what = "find out why the file system is read-only (dmesg), and mount it for writing"
	}
	if final {
		return what + "; then start the node anew. If the data is lost, start it with an empty directory: other nodes fill it"
	}
	return what + "; the node goes on by itself"
}

// leavePatience bounds the farewell to clients of a node with a failed disk.
const leavePatience = time.Second

// leave has other nodes and clients take this node for dead. One that is alone goes
// on serving readers.
func (n *Node) leave(clients *broker.Broker) {
	c := n.metadata.opened()
	if n.links == nil || c == nil || c.View().NodeCount() < 2 {
		return
	}
	c.Leave()
	_ = n.closeLinks()
	if clients == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), leavePatience)
	defer cancel()
	_ = clients.Close(ctx) // whoever is left is cut off
}

// mended hears of files that were gone and have been written anew.
func (n *Node) mended(file string) {
	n.log.Warn("a file of the node was gone and was written anew: does something else remove files here?", "file", file)
}

// missing hears that a replica's files are gone. The metadata says what happens next, as after
// a start: other nodes fill the replica again, or it waits for an operator.
func (n *Node) missing(stream chunk.Incarnation) { n.hosting.FilesMissing(stream) }

// beginAnew says that the data directory has no node yet. For a new node that is as
// it should be. Where there was one, its disk may not be mounted.
func (n *Node) beginAnew() {
	n.anew = true
	next := "it founds a new cluster, which has no streams"
	if len(n.config.Join) > 0 || n.config.BootstrapExpect > 1 {
		next = "it asks the nodes that it is to join, and founds a cluster only together with all that are expected"
	}
	figures := []any{"data", n.config.DataDir, "next", next}
	if streams := len(n.store.List()); streams > 0 {
		n.log.Warn("the data directory has streams, but not the node that they belong to: it begins anew",
			append(figures, "streams", streams)...)
		return
	}
	n.log.Info("the data directory is empty: the node begins anew", figures...)
}
