//go:build cases

package operations

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

// Neither dev nor server listens for Kafka's clients unless it is asked to. The metadata follows the setting.
func TestKafka_listensOnlyOnRequest(t *testing.T) {
	t.Parallel()
	for command, n := range map[string]*harness.Node{"dev": harness.Start(t), "server": harness.StartCluster(t, 2).Nodes[0]} {
		wantPorts := func(kafka string) {
			t.Helper()
			var want []string
			for _, addr := range []string{n.Stream, n.HTTP, n.Management, n.Peers, n.Gossip, kafka} {
				if addr != "" {
					want = append(want, addr[strings.LastIndex(addr, ":")+1:])
				}
			}
			slices.Sort(want)
			if got := n.ListeningPorts(); !slices.Equal(got, want) {
				t.Errorf("%s listens on %v, want %v", command, got, want)
			}
			var cluster admin.Cluster
			harness.Must(t, n.Call("GET", "/api/v1/cluster", nil, &cluster))
			if got := cluster.Members[0].Addresses["kafka"]; got != kafka {
				t.Errorf("%s is listed with the Kafka address %q, want %q", command, got, kafka)
			}
		}
		wantPorts("")
		for _, addr := range []string{freeLocalhost(t), freeLocalhost(t), ""} {
			n.Stop()
			n.AddArgs("--kafka-addr", addr)
			n.Restart()
			wantPorts(addr)
		}
	}
}

func freeLocalhost(t *testing.T) string { return fmt.Sprint("localhost:", nettest.FreePort(t)) }

// dev --kafka needs Kafka's usual port, and serves kcat there without a login or a prepared topic.
func TestKafka_devServesKcat(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:9092")
	if err != nil {
		t.Skipf("another program has the port: %v", err)
	}
	defer taken.Close()
	n := harness.Start(t) // plain dev starts beside Kafka
	n.Stop()
	n.AddArgs("--kafka")
	if err := n.TryRestart(); err == nil || !strings.Contains(n.LogSinceStart(), "--kafka-addr localhost:0") {
		t.Fatalf("with its port in use, dev --kafka gives no advice (%v)", err)
	}
	taken.Close()
	n.Restart()
	const addr = "localhost:9092"
	wantParts(t, n.LogSinceStart(), "· Kafka "+addr+" ·")

	const records = "a:one\nb:two\n"
	harness.Kcat(t, addr, records, "-P -t orders -K:")
	wantParts(t, harness.Kcat(t, addr, "", "-L"), "at "+addr, `topic "orders" with 1 partitions`)
	if got := harness.Kcat(t, addr, "", "-C -t orders -K: -e"); got != records {
		t.Errorf("kcat has read %q, want %q", got, records)
	}
}

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// Each port advertises its own address, also if the system has chosen its number.
func TestKafka_plainAndTLS(t *testing.T) {
	t.Parallel()
	n := harness.StartSecure(t, "--kafka-addr", "localhost:0", "--kafka-tls-addr", "localhost:0")
	var status admin.Status
	harness.Must(t, n.Call("GET", "/api/v1/status", nil, &status))
	at := status.Addresses
	wantParts(t, n.Log(), "· Kafka "+at.Kafka+" · Kafka over TLS "+at.KafkaTLS)
	wantParts(t, harness.Kcat(t, at.Kafka, "", "-L"), "at "+at.Kafka)
	wantParts(t, harness.Kcat(t, at.KafkaTLS, "", "-L -X security.protocol=SSL -X ssl.ca.location="+n.File("ca.crt")), "at "+at.KafkaTLS)
	n.Request("GET", n.Management+"/api/health/checks/protocol-listener/kafka", nil).Want(t, 200)
}

// All nodes of a cluster give one id, also after a restart. A standby has another one, even though the
// certificates of both sites name the same cluster.
func TestKafka_eachClusterHasItsOwnID(t *testing.T) {
	t.Parallel()
	args := []string{harness.WithKafka, "--kafka-anonymous-user", "guest"}
	primary := harness.StartTLSCluster(t, 2, args...)
	standby := harness.StartTLSCluster(t, 2, args...).Nodes[0]
	rig.Site{T: t, Node: primary.Nodes[0]}.Run("user add mover --tags administrator")
	rig.Site{T: t, Node: standby}.Run("mirror create dr --all --from-http", strings.Replace(primary.Nodes[0].HTTP, "//", "//mover@", 1))
	id := kafkaClusterID(t, primary.Nodes[0])
	if kafkaClusterID(t, standby) == id {
		t.Errorf("the standby has its primary's id, %s", id)
	}
	for _, n := range primary.Nodes {
		n.Kill()
	}
	primary.Restart(primary.Nodes...)
	for _, n := range primary.Nodes {
		if got := kafkaClusterID(t, n); got != id {
			t.Errorf("after a restart, %s gives the id %s, want %s", n.Name, got, id)
		}
	}
}

func kafkaClusterID(t *testing.T, n *harness.Node) string {
	t.Helper()
	conn, err := net.Dial("tcp", n.Kafka)
	harness.Must(t, err)
	defer conn.Close()
	harness.Must(t, conn.SetDeadline(time.Now().Add(rig.UsableWithin)))
	const version = 4
	_, err = conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.MetadataRequest{Version: version}, 1))
	harness.Must(t, err)
	var header struct{ Size, Correlation int32 }
	harness.Must(t, binary.Read(conn, binary.BigEndian, &header))
	body := make([]byte, header.Size-4)
	_, err = io.ReadFull(conn, body)
	harness.Must(t, err)
	answer := kmsg.MetadataResponse{Version: version}
	if err := answer.ReadFrom(body); err != nil || answer.ClusterID == nil {
		t.Fatalf("%s gives no cluster id (%v)", n.Name, err)
	}
	return *answer.ClusterID
}
