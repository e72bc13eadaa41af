//go:build cases

package security

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// A stream is deleted over each port. After all nodes were killed, each names the users and their
// addresses. A tenant sees only its own virtual host.
func TestEvents_nameWhoDeletedAStream(t *testing.T) {
	t.Parallel()
	issuer := tokentest.Serve(t)
	c := harness.StartBehindBalancer(t, 3, append(trusting(issuer), "MILLRACE_STREAM__PROXIES="+proxyAddress)...)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	harness.Must(t, n1.Call("POST", "/api/v1/vhosts", admin.NewVHost{Name: "shop"}, nil))
	for _, user := range []string{"sam", "amy", "max"} {
		harness.Must(t, n1.Call("POST", "/api/v1/users", map[string]any{"name": user, "password": "secret-" + user, "tags": []string{"management"}}, nil))
		harness.Must(t, n1.Call("PUT", "/api/v1/permissions/shop/"+user, admin.Patterns{Configure: ".*", Write: ".*", Read: ".*"}, nil))
	}
	for stream, vhost := range map[string]string{"by-stream": "shop", "by-amqp": "shop", "by-management": "shop", "by-http": "/"} {
		harness.Must(t, n1.Call("POST", "/api/v1/streams", admin.CreateStream{VHost: vhost, Name: stream}, nil))
	}
	for _, n := range c.Nodes {
		rig.Eventually(t, n.Name+" knows the streams", func() bool { return strings.Count(n.Log(), "created stream:") == 4 })
	}

	// Applications declare what exists already, which leaves no record.
	overStreamPort(t, n2.Stream, &wire.Create{Stream: "by-stream"}, &wire.Delete{Stream: "by-stream"}, &wire.Delete{Stream: "by-stream"})
	bind := &amqp091.QueueBind{Queue: "by-amqp", Exchange: "amq.topic", RoutingKey: "a"}
	overAMQP(t, c.Front.AMQP, bind, bind, &amqp091.QueueDelete{Queue: "by-amqp"})
	n3.Request("DELETE", n3.Management+"/api/queues/shop/by-management", nil, harness.As("max", "secret-max")).Want(t, 204)
	token := harness.Header("Authorization", "Bearer "+issuer.Token("carol", "tag:administrator"))
	n1.Request("DELETE", "/api/v1/streams/%2F/by-http", nil, token, harness.Header("X-Forwarded-For", "203.0.113.9")).Want(t, 204)

	for _, n := range c.Nodes {
		rig.Eventually(t, n.Name+" logs the deletions", func() bool { return strings.Count(n.Log(), "deleted stream:") == 4 })
	}
	for _, n := range c.Nodes { // a node without a majority would never learn of the last deletion
		n.Kill()
	}
	c.Restart(c.Nodes...)
	want := regexp.MustCompile(`\Asam 203\.0\.113\.7:4100 stream n2 shop deleted stream “by-stream”
amy 127\.0\.0\.1:\d+ amqp n\d shop added a binding to exchange “amq.topic”
amy 127\.0\.0\.1:\d+ amqp n\d shop deleted stream “by-amqp”
max 127\.0\.0\.1:\d+ management n3 shop deleted stream “by-management”
oauth:carol 203\.0\.113\.9 http n1 / deleted stream “by-http”
\z`)
	for _, n := range c.Nodes {
		rig.Retry(t, rig.UsableWithin, func() error {
			got := ""
			for _, e := range eventsOf(t, n) {
				if e.User != "guest" {
					got += fmt.Sprintln(e.User, e.Address, e.Port, e.Node, e.VHost, e.Change())
				}
			}
			if !want.MatchString(got) {
				return fmt.Errorf("%s lists:\n%s", n.Name, got)
			}
			return nil
		})
		if log := n.LogSinceStart(); strings.Contains(log, "deleted stream:") || strings.Contains(n.Log(), "secret-") {
			t.Errorf("%s logs a change again, or a password:\n%s", n.Name, log)
		}
	}
	n3.Run(t, "stream", "deleted").Want(0, "sam", "amy", "max", "oauth:carol")
	n2.Request("GET", "/console/events", nil).Want(t, 200, `"user":"sam","address":"203.0.113.7:4100","port":"stream","text":"sam deleted stream “by-stream” in shop"`)
	tenants := n2.Run(t, "MILLRACE_PASSWORD=secret-amy", "events", "--user", "amy").Want(0, "by-stream", "by-amqp", "by-management")
	if strings.Contains(tenants, "by-http") || strings.Contains(tenants, "of user") || strings.Contains(tenants, "created user") {
		t.Errorf("a tenant sees:\n%s", tenants)
	}
}

// The leader of the metadata dies while users make changes. Each change that exists has one event,
// whatever its caller was told.
func TestEvents_outlastTheLeader(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.MetaLeader()
	n := c.Others(leader)[0]
	var callers sync.WaitGroup
	for caller := range 4 {
		callers.Go(func() {
			for i := range 10 {
				n.Request("POST", "/api/v1/streams", admin.CreateStream{Name: fmt.Sprint("s", caller, i)})
				if caller == 0 && i == 3 {
					leader.Kill()
				}
			}
		})
	}
	callers.Wait()
	var recorded, existing []string
	for _, e := range eventsOf(t, n) {
		if e.Action == "created stream" && e.User == "guest" && e.Node == n.Name {
			recorded = append(recorded, e.Name)
		} else if at := slices.Index(recorded, e.Name); e.Action == "gave up creating stream" && at >= 0 {
			recorded = slices.Delete(recorded, at, at+1)
		} else {
			t.Errorf("%+v", e)
		}
	}
	for _, s := range rig.GetJSON[[]admin.Stream](t, n, "/api/v1/streams") {
		existing = append(existing, s.Name)
	}
	slices.Sort(recorded)
	if len(existing) < 20 || !slices.Equal(recorded, existing) {
		t.Errorf("the streams are\n%q\nand the record has\n%q", existing, recorded)
	}
}

func eventsOf(t *testing.T, n *harness.Node) (events []admin.Event) {
	t.Helper()
	out := n.Run(t, "events", "-o", "json")
	out.Want(0)
	harness.Must(t, json.Unmarshal([]byte(out.Out), &events))
	return events
}

const proxyAddress = "127.0.0.2"

// overStreamPort sends commands as sam, as a proxy would pass them on.
func overStreamPort(t *testing.T, addr string, commands ...wire.Command) {
	t.Helper()
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(proxyAddress)}}).Dial("tcp", addr)
	harness.Must(t, err)
	defer conn.Close()
	raw := client.NewRaw(conn)
	_, err = io.WriteString(conn, "PROXY TCP4 203.0.113.7 203.0.113.1 4100 5552\r\n")
	harness.Must(t, errors.Join(err, conn.SetDeadline(time.Now().Add(time.Minute))))
	login := []wire.Command{
		&wire.PeerProperties{}, &wire.SaslHandshake{}, &wire.SaslAuthenticate{Mechanism: "PLAIN", Data: []byte("\x00sam\x00secret-sam")},
		&wire.Tune{FrameMax: 1 << 20}, &wire.Open{VirtualHost: "shop"},
	}
	for _, command := range append(login, commands...) { // the node's Tune stands for the answer to ours
		harness.Must(t, raw.Send(command))
		_, err = raw.Next()
		harness.Must(t, err)
	}
}

// overAMQP calls methods as amy.
func overAMQP(t *testing.T, addr string, methods ...amqp091.Method) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	harness.Must(t, err)
	defer conn.Close()
	frames := []byte(amqp091.ProtocolHeader)
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionStartOK{Mechanism: "PLAIN", Response: []byte("\x00amy\x00secret-amy")})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionTuneOK{})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionOpen{VirtualHost: "shop"})
	for _, m := range append([]amqp091.Method{&amqp091.ChannelOpen{}}, methods...) {
		frames = amqp091.AppendMethod(frames, 1, m)
	}
	_, err = conn.Write(frames)
	harness.Must(t, errors.Join(err, conn.SetDeadline(time.Now().Add(time.Minute))))
	in := bufio.NewReader(conn)
	for range 4 + len(methods) {
		head, err := in.Peek(amqp091.HeadSize)
		harness.Must(t, err)
		_, err = in.Discard(int(amqp091.FrameSize(head)))
		harness.Must(t, err)
	}
}
