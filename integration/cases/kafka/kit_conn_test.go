//go:build cases

package kafka

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/kafkaforms"
	"github.com/millrace/millrace/integration/rig"
)

// conn sends single requests, and never retries. Tests write Kafka's error codes as numbers.
type conn struct {
	net.Conn
	in             *bufio.Reader
	t              *testing.T
	sent, answered int32         // correlation ids
	patience       time.Duration // for each write and each answer
}

func dial(t *testing.T, n *harness.Node) *conn {
	t.Helper()
	socket, err := net.DialTimeout("tcp", n.Kafka, hangs)
	harness.Must(t, err)
	t.Cleanup(func() { _ = socket.Close() }) // the test may have closed it
	return over(t, socket)
}

func over(t *testing.T, socket net.Conn) *conn {
	return &conn{Conn: socket, in: bufio.NewReader(socket), t: t, patience: hangs}
}

// login connects as "user" or "vhost:user", for a user of addUser.
func login(t *testing.T, n *harness.Node, name string) *conn {
	t.Helper()
	c := dial(t, n)
	same(t, "the login of "+name, c.authenticate("", name, name[strings.Index(name, ":")+1:]), 0)
	return c
}

func (c *conn) authenticate(authorization, user, password string) int16 {
	c.t.Helper()
	c.want(0, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	return codeOf(c.ask(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(authorization + "\x00" + user + "\x00" + password)}))
}

func (c *conn) frame(q kmsg.Request) []byte {
	correlation := int32(-1)
	if p, ok := q.(*kmsg.ProduceRequest); !ok || p.Acks != 0 {
		c.sent++
		correlation = c.sent
	}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, kafkaforms.WithList(q), correlation)
}

func sized(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// write ignores errors, because a node may close a connection in the middle of a request. The next read shows that.
func (c *conn) write(data []byte) {
	_ = c.SetWriteDeadline(time.Now().Add(c.patience))
	_, _ = c.Write(data)
}

func (c *conn) send(requests ...kmsg.Request) {
	var frames []byte
	for _, q := range requests {
		frames = append(frames, c.frame(q)...)
	}
	c.write(frames)
}

func (c *conn) read(within time.Duration) ([]byte, error) {
	_ = c.SetReadDeadline(time.Now().Add(within)) // the read fails too
	var size uint32
	if err := binary.Read(c.in, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	body := make([]byte, size)
	_, err := io.ReadFull(c.in, body)
	return body, err
}

// receive reads the next answer, which belongs to a request like q.
func (c *conn) receive(q kmsg.Request) kmsg.Response {
	body, err := c.read(c.patience)
	if err != nil {
		c.t.Helper()
		c.t.Fatalf("%s has no answer: %v", nameOf(q), err)
	}
	c.answered++
	same(c.t, "the correlation id", int32(binary.BigEndian.Uint32(body)), c.answered)
	body = body[4:]
	a := q.ResponseKind()
	if a.IsFlexible() && kmsg.Key(a.Key()) != kmsg.ApiVersions {
		body = body[1:]
	}
	same(c.t, "the error of decoding", a.ReadFrom(body), nil)
	kafkaforms.Unlist(a)
	return a
}

func nameOf(q kmsg.Request) string { return fmt.Sprint(kmsg.NameForKey(q.Key()), " ", q.GetVersion()) }

func (c *conn) ask(q kmsg.Request) kmsg.Response {
	c.t.Helper()
	c.send(q)
	return c.receive(q)
}

func (c *conn) want(code int16, q kmsg.Request) kmsg.Response {
	c.t.Helper()
	a := c.ask(q)
	if got := codeOf(a); got != code {
		c.t.Fatalf("%s: code %d (%v), want %d (%v)", nameOf(q), got, kerr.ErrorForCode(got), code, kerr.ErrorForCode(code))
	}
	return a
}

// await repeats a request until it gets a code.
func (c *conn) await(code int16, q kmsg.Request) {
	c.t.Helper()
	rig.Eventually(c.t, fmt.Sprint(nameOf(q), " gets ", code), func() bool { return codeOf(c.ask(q)) == code })
}

// wantClosed fails unless the node soon closes the connection, without a further answer.
func (c *conn) wantClosed() {
	c.t.Helper()
	c.wantClosedWithin(quick)
}

func (c *conn) wantClosedWithin(limit time.Duration) {
	c.t.Helper()
	if body, err := c.read(limit); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("the connection is open: %.100q, %v", body, err)
	}
}

// codeOf returns the error code of an answer, or else of its first topic or partition.
func codeOf(answer kmsg.Response) int16 {
	switch a := answer.(type) {
	case *kmsg.ApiVersionsResponse:
		return a.ErrorCode
	case *kmsg.SASLHandshakeResponse:
		return a.ErrorCode
	case *kmsg.SASLAuthenticateResponse:
		return a.ErrorCode
	case *kmsg.FindCoordinatorResponse:
		return a.ErrorCode
	case *kmsg.DescribeClusterResponse:
		return a.ErrorCode
	case *kmsg.InitProducerIDResponse:
		return a.ErrorCode
	case *kmsg.MetadataResponse:
		return a.Topics[0].ErrorCode
	case *kmsg.ProduceResponse:
		return a.Topics[0].Partitions[0].ErrorCode
	case *kmsg.FetchResponse:
		return cmp.Or(a.ErrorCode, a.Topics[0].Partitions[0].ErrorCode)
	case *kmsg.ListOffsetsResponse:
		return a.Topics[0].Partitions[0].ErrorCode
	case *kmsg.OffsetCommitResponse:
		return a.Topics[0].Partitions[0].ErrorCode
	case *kmsg.OffsetFetchResponse:
		return cmp.Or(a.ErrorCode, a.Topics[0].Partitions[0].ErrorCode)
	case *kmsg.OffsetDeleteResponse:
		if a.ErrorCode != 0 {
			return a.ErrorCode
		}
		return a.Topics[0].Partitions[0].ErrorCode
	case *kmsg.DeleteGroupsResponse:
		return a.Groups[0].ErrorCode
	case *kmsg.DescribeLogDirsResponse:
		return cmp.Or(a.ErrorCode, a.Dirs[0].ErrorCode)
	case *kmsg.JoinGroupResponse:
		return a.ErrorCode
	case *kmsg.SyncGroupResponse:
		return a.ErrorCode
	case *kmsg.HeartbeatResponse:
		return a.ErrorCode
	case *kmsg.ConsumerGroupHeartbeatResponse:
		return a.ErrorCode
	case *kmsg.ConsumerGroupDescribeResponse:
		return a.Groups[0].ErrorCode
	case *kmsg.LeaveGroupResponse:
		if len(a.Members) > 0 {
			return a.Members[0].ErrorCode
		}
		return a.ErrorCode
	case *kmsg.ListGroupsResponse:
		return a.ErrorCode
	case *kmsg.AlterPartitionAssignmentsResponse:
		return a.ErrorCode
	case *kmsg.ListPartitionReassignmentsResponse:
		return a.ErrorCode
	case *kmsg.DescribeGroupsResponse:
		return a.Groups[0].ErrorCode
	case *kmsg.CreateTopicsResponse:
		return a.Topics[0].ErrorCode
	case *kmsg.CreatePartitionsResponse:
		return a.Topics[0].ErrorCode
	case *kmsg.DeleteTopicsResponse:
		return a.Topics[0].ErrorCode
	case *kmsg.DescribeConfigsResponse:
		return a.Resources[0].ErrorCode
	case *kmsg.AlterConfigsResponse:
		return a.Resources[0].ErrorCode
	case *kmsg.IncrementalAlterConfigsResponse:
		return a.Resources[0].ErrorCode
	case *kmsg.DeleteRecordsResponse:
		return a.Topics[0].Partitions[0].ErrorCode
	case *kmsg.DescribeClientQuotasResponse:
		return a.ErrorCode
	case *kmsg.DescribeUserSCRAMCredentialsResponse:
		return a.ErrorCode
	case *kmsg.AlterUserSCRAMCredentialsResponse:
		return a.Results[0].ErrorCode
	case *kmsg.DescribeACLsResponse:
		return a.ErrorCode
	case *kmsg.CreateACLsResponse:
		return a.Results[0].ErrorCode
	case *kmsg.DeleteACLsResponse:
		return a.Results[0].ErrorCode
	}
	panic(fmt.Sprintf("codeOf lacks %T", answer))
}
