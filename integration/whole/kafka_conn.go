package whole

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/kafkaforms"
)

// kafkaConn sends requests exactly as they are given. A library would choose the version and the node, split a
// request, and hide errors behind its retries.
type kafkaConn struct {
	net.Conn
	sent    int32
	pending []pendingRequest // oldest first
}

type pendingRequest struct {
	kmsg.Request
	correlation int32
}

type versionRange struct{ oldest, newest int16 }

// servedVersions is the table of docs/reference/kafka.md.
var servedVersions = map[kmsg.Key]versionRange{
	kmsg.ApiVersions: {0, 3}, kmsg.SASLHandshake: {0, 1}, kmsg.SASLAuthenticate: {0, 2},
	kmsg.Metadata: {0, 12}, kmsg.DescribeCluster: {0, 2}, kmsg.InitProducerID: {0, 4}, kmsg.Produce: {3, 9}, kmsg.Fetch: {4, 12},
	kmsg.ListOffsets: {1, 7}, kmsg.FindCoordinator: {0, 4}, kmsg.OffsetCommit: {1, 9}, kmsg.OffsetFetch: {1, 9},
	kmsg.JoinGroup: {0, 7}, kmsg.SyncGroup: {0, 5}, kmsg.Heartbeat: {0, 4}, kmsg.LeaveGroup: {0, 4},
	kmsg.ListGroups: {0, 5}, kmsg.DescribeGroups: {0, 5}, kmsg.DeleteGroups: {0, 2}, kmsg.OffsetDelete: {0, 0}, kmsg.DescribeLogDirs: {0, 4},
	kmsg.ConsumerGroupHeartbeat: {1, 1}, kmsg.ConsumerGroupDescribe: {0, 1},
	kmsg.CreateTopics: {0, 7}, kmsg.DeleteTopics: {0, 6}, kmsg.DescribeConfigs: {0, 4}, kmsg.CreatePartitions: {0, 3},
	kmsg.AlterConfigs: {0, 2}, kmsg.IncrementalAlterConfigs: {0, 1}, kmsg.DeleteRecords: {0, 2},
	kmsg.DescribeACLs: {0, 3}, kmsg.CreateACLs: {0, 3}, kmsg.DeleteACLs: {0, 3},
	kmsg.DescribeUserSCRAMCredentials: {0, 0}, kmsg.AlterUserSCRAMCredentials: {0, 0}, kmsg.DescribeClientQuotas: {0, 1},
	kmsg.AlterPartitionAssignments: {0, 0}, kmsg.ListPartitionReassignments: {0, 0},
}

// drawVersion raises a request's version to any served one.
func drawVersion[Q kmsg.Request](q Q) Q {
	served := servedVersions[kmsg.Key(q.Key())]
	oldest := max(served.oldest, q.GetVersion())
	q.SetVersion(oldest + rand.N(served.newest-oldest+1))
	return q
}

const rawClientID = "scripted"

// errBadAnswer is a fault of the port, whatever has happened to the cluster.
var errBadAnswer = errors.New("the answer is malformed")

func (k *kafkaApp) dial(addr string) (*kafkaConn, error) {
	ctx := context.Background()
	c, err := sockets{network: k.network, machine: kafkaMachine, life: ctx}.DialContext(ctx, "tcp", addr)
	return &kafkaConn{Conn: c}, err
}

// dialAnyNode tries again until a node takes the connection.
func (k *kafkaApp) dialAnyNode() *kafkaConn {
	for ; ; time.Sleep(pollEvery) {
		for _, i := range rand.Perm(nodesMax) {
			if c, err := k.dial(address(i+1, kafkaPort)); err == nil {
				return c
			}
		}
	}
}

// send does not wait for the answer.
func (c *kafkaConn) send(q kmsg.Request) error {
	c.sent++
	if produce, is := q.(*kmsg.ProduceRequest); !is || produce.Acks != 0 {
		c.pending = append(c.pending, pendingRequest{Request: q, correlation: c.sent})
	}
	return c.writeFrame(kmsg.NewRequestFormatter(kmsg.FormatterClientID(rawClientID)).AppendRequest(nil, kafkaforms.WithList(q), c.sent)[4:])
}

// receive returns the answer to the oldest request that has none yet.
func (c *kafkaConn) receive() (kmsg.Response, error) {
	q := c.pending[0]
	c.pending = c.pending[1:]
	frame, err := c.readFrame()
	if err != nil {
		return nil, err
	}
	a := q.ResponseKind()
	headerBytes := 4
	if a.IsFlexible() && kmsg.Key(a.Key()) != kmsg.ApiVersions {
		headerBytes++
	}
	if len(frame) < headerBytes || int32(binary.BigEndian.Uint32(frame)) != q.correlation {
		return nil, fmt.Errorf("%w: it belongs to another request", errBadAnswer)
	}
	if body := frame[headerBytes:]; a.ReadFrom(body) != nil || len(a.AppendTo(nil)) != len(body) {
		return nil, fmt.Errorf("%w: its %d bytes don't fit version %d", errBadAnswer, len(body), a.GetVersion())
	}
	kafkaforms.Unlist(a)
	return a, nil
}

func (c *kafkaConn) request(q kmsg.Request) (kmsg.Response, error) {
	if err := c.send(q); err != nil {
		return nil, err
	}
	return c.receive()
}

// Request implements kmsg.Requestor, in any version.
func (c *kafkaConn) Request(_ context.Context, q kmsg.Request) (kmsg.Response, error) {
	return c.request(drawVersion(q))
}

func (c *kafkaConn) writeFrame(frame []byte) error {
	_ = c.SetWriteDeadline(time.Now().Add(probeTimeout)) // it fails only on a closed connection, as the write then does
	_, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}

func (c *kafkaConn) readFrame() ([]byte, error) {
	const frameBytesMax = 32 << 20
	_ = c.SetReadDeadline(time.Now().Add(probeTimeout)) // likewise
	var head [4]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > frameBytesMax {
		return nil, fmt.Errorf("%w: it claims %d bytes", errBadAnswer, size)
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(c, frame)
	return frame, err
}
