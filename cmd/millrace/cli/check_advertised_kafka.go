package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
)

// kafkaAnswerBytesMax is far above a list of brokers. Another protocol's first bytes usually claim more.
const kafkaAnswerBytesMax = 1 << 20

var errNoKafkaPort = errors.New("what answers there is not Millrace's Kafka port")

// reachKafka is reach for a Kafka port. It sends the password only once that port has offered a login.
func (p *checkFlags) reachKafka(ctx context.Context, addr, password string, settings *tls.Config) error {
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	dial := new(net.Dialer).DialContext
	if settings != nil {
		dial = (&tls.Dialer{Config: settings}).DialContext
	}
	conn, err := dial(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	handshake, err := askKafka[*kmsg.SASLHandshakeResponse](conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	if err != nil {
		return fmt.Errorf("no Kafka port answers there: %w", cmp.Or(ctx.Err(), err))
	}
	if handshake.ErrorCode != 0 {
		return errNoKafkaPort
	}
	user := p.Login.User
	if p.vhost != "" && p.vhost != "/" {
		user = p.vhost + ":" + user
	}
	login, err := askKafka[*kmsg.SASLAuthenticateResponse](conn, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + user + "\x00" + password)})
	if err != nil || login.ErrorCode != 0 {
		return nil // a broker answers there, though it does not let this user in
	}
	all, err := askKafka[*kmsg.MetadataResponse](conn, &kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{}})
	if err != nil {
		return err
	}
	for _, b := range all.Brokers {
		// Each node names itself as the controller.
		if own := net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))); b.NodeID == all.ControllerID && own != addr {
			return fmt.Errorf("another node answers there, which calls itself %s", own)
		}
	}
	return nil
}

// askKafka needs a version without tagged fields, whose answer has only the correlation id as its header.
func askKafka[A kmsg.Response](conn net.Conn, q kmsg.Request) (A, error) {
	const correlationBytes = 4
	a := q.ResponseKind().(A)
	if _, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("millrace check")).AppendRequest(nil, q, 0)); err != nil {
		return a, err
	}
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return a, err
	}
	if size < correlationBytes || size > kafkaAnswerBytesMax {
		return a, errNoKafkaPort
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(conn, body); err != nil {
		return a, err
	}
	return a, a.ReadFrom(body[correlationBytes:])
}

// judgeKafka follows judgeAdvertised, which has reported the nodes that are down. A node needs no Kafka port, because
// the others serve its streams, and a starting node may not have registered its address yet.
func judgeKafka(f *checkResult, port advertisedPort, members []admin.Member, reached []error) {
	good, listed := 0, 0
	distinct := map[string]bool{}
	var answering string
	for i, m := range members {
		addr := m.Addresses[port.kafkaKey]
		if addr == "" {
			continue
		}
		listed++
		distinct[addr] = true
		switch {
		case m.State != admin.StateOf(true):
		case reached[i] == nil:
			good++
			answering = addr
		default:
			f.because(checkCritical, "%s tells Kafka's clients to connect to %s: %v (%s)", m.Node, addr, reached[i], port.kafkaAdvice)
		}
	}
	switch {
	case listed > 1 && len(distinct) == 1 && good > 0: // a load balancer chose which nodes answered
		f.Summary += "; the shared Kafka address " + answering + " answers"
	case listed > 0:
		f.Summary += "; reached the Kafka address of " + output.Plural(good, "node")
	case slices.ContainsFunc(members, hasKafkaPort):
		f.Summary += "; add " + port.otherFlag + " to try the Kafka addresses"
	}
	if listed > 0 {
		f.measurement("kafka_nodes_reached", float64(good))
	}
}
