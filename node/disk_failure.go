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
	"github.com/millrace/millrace/segstore/vfs"
)

// A disk can fail under a running node. If one stream can't be written, the others continue.
// If the data directory or the metadata is lost, the node would forget its promises at the
// next start. So it leaves the cluster, and the other nodes elect new leaders. The process
// keeps running to report the reason.

// watchMetadata treats a failure of the metadata as fatal, unless the disk has caused it.
func (n *Node) watchMetadata(context.Context) {
	select {
	case <-n.Failed():
	case <-n.cluster.Failed():
		if why := n.cluster.Err(); errors.Is(why, cluster.ErrDisk) {
			n.storage.replicas.FailDisk(why)
		} else {
			n.tasks.fail(why)
		}
	}
}

// diskFailed logs the state of the disk. It is called when the disk fails, and with nil when it recovers. A
// final failure needs a restart.
func (s *storage) diskFailed(why error, final bool) {
	if why == nil {
		s.log.Info("the disk works again")
		return
	}
	s.log.Error("the disk has failed; messages that it can't keep are not confirmed", "error", why, "data", s.config.DataDir, "remedy", remedy(why, final))
	if final {
		s.giveUp(s.alarm.fail())
	}
}

// remedy tells the operator what to do.
func remedy(why error, final bool) string {
	what := "repair the disk"
	switch {
	case errors.Is(why, segstore.ErrGone), errors.Is(why, fs.ErrNotExist):
		what = "put back what was moved, or unmount what lies over it"
	case vfs.Full(why):
		what = "free disk space, or raise the quota"
	case errors.Is(why, syscall.EMFILE), errors.Is(why, syscall.ENFILE):
		what = "raise the limit of open files (LimitNOFILE of the service)"
	case errors.Is(why, fs.ErrPermission):
		what = "give the files back to the user that the node runs as"
	case errors.Is(why, syscall.EROFS):
		what = "find out why the file system is read-only (dmesg), and mount it for writing"
	}
	if final {
		return what + "; then restart the node. If the data is lost, start it with an empty directory: other nodes fill it"
	}
	return what + "; the node recovers by itself"
}

// leaveTimeout bounds the orderly close of client connections after a disk failure.
const leaveTimeout = time.Second

// leave makes other nodes and clients treat this node as dead. A single node keeps serving
// its consumers instead. clients is nil if the broker is not open yet.
func (n *Node) leave(clients *broker.Broker) {
	n.tasks.run(func(context.Context) {
		c := n.metadata.opened()
		if c == nil || n.network.links == nil || c.View().NodeCount() < 2 {
			return
		}
		c.Leave()
		_ = n.network.close()
		if clients != nil {
			ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
			defer cancel()
			_ = clients.Close(ctx) // Close drops the remaining connections after the timeout
		}
	})
}
