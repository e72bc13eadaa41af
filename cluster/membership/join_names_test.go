package membership

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/cluster/metaraft"
)

// namedNetwork adds the name "all" to a fakeNetwork. A call to it goes to the first of its hosts.
// The host "silent" drops packets.
type namedNetwork struct {
	Network
	hosts []string
}

func (n namedNetwork) LookupHost(context.Context, string) ([]string, error) { return n.hosts, nil }

func (n namedNetwork) OneShotRPC(ctx context.Context, addr string, text []byte) ([]byte, error) {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	if addr == "all" {
		addr = n.hosts[0]
	}
	if addr == "silent" {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.Network.OneShotRPC(ctx, addr, text)
}

func TestFindCluster_nameWithSeveralAddresses(t *testing.T) {
	neighbours := []fakeNode{
		member("a"), startingMember("b"), emptyNeighbour("m"), emptyNeighbour("x"),
		member("other").with(fails(metaraft.ErrOtherCluster)), member("refuses").with(fails(metaraft.ErrTwin)),
	}
	for _, c := range []struct {
		hosts []string
		startCase
	}{
		{[]string{"m", "silent", "a"}, startCase{name: "its own comes first", id: emptyDisk, want: "joins"}},
		{[]string{"x", "a"}, startCase{name: "a possible supporter comes first", id: emptyDisk, want: "joins"}},
		{[]string{"b", "other", "a"}, startCase{name: "a node that admits nobody comes first", id: emptyDisk, want: "joins"}},
		{[]string{"m", "refuses"}, startCase{name: "its name is taken", id: emptyDisk, want: "stops"}},
		{[]string{"silent", "a"}, startCase{name: "a dead machine comes first", id: emptyDisk, want: "joins", after: oneShotTimeout}},
		{[]string{"a", "silent"}, startCase{name: "a dead second address costs a newcomer nothing", id: emptyDisk, want: "joins"}},
		{[]string{"b", "silent"}, startCase{name: "a dead second address costs a member nothing", id: usedDisk, book: []string{"b"}, want: "returns"}},
		{[]string{"x", "silent"}, startCase{name: "a dead second address delays a founder once", id: emptyDisk, want: "founds", after: oneShotTimeout}},
		{[]string{"m", "silent"}, startCase{name: "a member outside the name still invites nobody", id: emptyDisk, want: "waits",
			calls: []question{{Ask: askHello, Me: member("a").Me}}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.joins = joinList(2, "all:7081")
				c.neighbours = neighbours
				l := c.prepare(t)
				l.Network = namedNetwork{l.Network, c.hosts}
				began := time.Now()
				got, text := c.run(t, l)
				took := time.Since(began)
				if late := got != "waits" && took > c.after+time.Second/2; late || got != c.want {
					t.Errorf("the node %s (%s) after %v, want: %s after %v", got, text, took, c.want, c.after)
				}
			})
		})
	}
}
