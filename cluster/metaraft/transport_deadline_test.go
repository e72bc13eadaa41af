package metaraft

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/internal/nettest"
)

// slowLink is a raft.StreamLayer whose dialed connections carry so many bytes a second.
type slowLink struct {
	net.Listener
	network        *nettest.Network
	bytesPerSecond int
}

func (l slowLink) Dial(to raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	c, err := l.network.Dial(string(to))
	return slowConn{c, l.bytesPerSecond}, err
}

type slowConn struct {
	net.Conn
	bytesPerSecond int
}

func (c slowConn) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(len(b)) * time.Second / time.Duration(c.bytesPerSecond))
	return c.Conn.Write(b)
}

func TestTransport_timeoutGrowsWithTheEntry(t *testing.T) {
	for name, row := range map[string]struct {
		entryBytes, bytesPerSecond int
		arrives                    bool
	}{
		"the largest entry at 1 Mbit/s":   {2_800_000, 125_000, true},
		"a small one gets no longer time": {10_000, 1000, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var network nettest.Network
				open := func(addr string) *raft.NetworkTransport {
					l, err := network.Listen(addr)
					if err != nil {
						t.Fatal(err)
					}
					return newNetworkTransport(slowLink{l, &network, row.bytesPerSecond}, "n", hclog.NewNullLogger())
				}
				leader := open("127.0.0.1:1")
				defer leader.Close()
				defer leader.CloseStreams()
				follower := open("127.0.0.1:2")
				defer follower.Close()
				go func() {
					select {
					case call := <-follower.Consumer():
						call.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
					case <-t.Context().Done():
					}
				}()
				request := &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1, Data: make([]byte, row.entryBytes)}}}
				err := leader.AppendEntries("follower", "127.0.0.1:2", request, new(raft.AppendEntriesResponse))
				if arrives := err == nil; arrives != row.arrives {
					t.Errorf("the append gives %v", err)
				}
			})
		})
	}
}
