package kafkadiff

import (
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestJoinAndSync_aFencedMemberIsOut(t *testing.T) {
	m := &member{
		conn: scripted(t,
			&kmsg.JoinGroupResponse{Version: 5, MemberID: "old", LeaderID: "another"},
			&kmsg.SyncGroupResponse{Version: 3, ErrorCode: kerr.FencedInstanceID.Code}),
		join:     kmsg.JoinGroupRequest{Version: 5, InstanceID: new("instance")},
		versions: rebalanceVersions{sync: 3},
		active:   true,
	}
	if _, err := m.joinAndSync(); err != nil || m.active {
		t.Errorf("the error is %v and active is %t, want no error and an inactive member", err, m.active)
	}
}

// scripted returns a connection that answers each request with the next response. None may have a flexible version.
func scripted(t *testing.T, responses ...kmsg.Response) *conn {
	client, broker := net.Pipe()
	t.Cleanup(func() { _ = client.Close() })
	go func() {
		defer broker.Close()
		for i, response := range responses {
			var size int32
			if binary.Read(broker, binary.BigEndian, &size) != nil {
				return
			}
			_, _ = io.CopyN(io.Discard, broker, int64(size)) // the client notices a failure
			body := response.AppendTo(binary.BigEndian.AppendUint32(nil, uint32(i+1)))
			_, _ = broker.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
		}
	}()
	return &conn{socket: client, formatter: kmsg.NewRequestFormatter()}
}
