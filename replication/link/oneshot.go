package link

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/millrace/millrace/replication/protocol"
)

// A one-shot RPC is one question to whichever node listens at an address. A joining node needs it,
// because it knows neither the other nodes' names nor, without certificates, their cluster. Both
// ends authenticate as usual, but only certificates show that they are in the same cluster.
// Question and answer have this layout:
//
//	0        4
//	+--------+- - - -+
//	| length | text  |
//	+--------+- - - -+
const (
	// oneShotBytesMax bounds question and answer.
	oneShotBytesMax = 256 << 10
	// oneShotTimeout bounds the answer to a question.
	oneShotTimeout = 30 * time.Second
	// oneShotsMax bounds the questions that are being answered.
	oneShotsMax = 32
)

// OneShotRPC asks the node at an address and returns its answer.
func (m *Mux) OneShotRPC(ctx context.Context, addr string, question []byte) ([]byte, error) {
	if len(question) > oneShotBytesMax {
		return nil, fmt.Errorf("one-shot RPC of %d bytes: %w", len(question), ErrTooLarge)
	}
	c, err := m.dialAt(ctx, addr, hello{purpose: PurposeOneShot, slots: 1}, func() {})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	if err := c.SetDeadline(time.Now().Add(oneShotTimeout)); err != nil {
		return nil, err
	}
	if err := writeText(c, question); err != nil {
		return nil, fmt.Errorf("one-shot RPC to %s: %w", addr, err)
	}
	answer, err := readText(c)
	if err != nil {
		return nil, fmt.Errorf("one-shot RPC to %s: %w", addr, err)
	}
	return answer, nil
}

// answerOneShot serves one question.
func (m *Mux) answerOneShot(c *peerConn) {
	defer c.Close()
	select {
	case m.oneShots <- struct{}{}:
		defer func() { <-m.oneShots }()
	default:
		m.reportRefusal(c, ErrTooMany)
		return
	}
	stop := context.AfterFunc(m.ctx, func() { _ = c.Close() })
	defer stop()
	if c.SetDeadline(time.Now().Add(oneShotTimeout)) != nil {
		return
	}
	question, err := readText(c)
	if err != nil {
		m.reportRefusal(c, err)
		return
	}
	ctx, cancel := context.WithTimeout(m.ctx, oneShotTimeout)
	defer cancel()
	_ = writeText(c, m.config.ServeOneShot(ctx, c.peer, question)) // an error means that the asker has gone
}

func writeText(c net.Conn, text []byte) error {
	_, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...))
	return err
}

func readText(c net.Conn) ([]byte, error) {
	var length [4]byte
	if _, err := io.ReadFull(c, length[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(length[:])
	if n > oneShotBytesMax {
		return nil, fmt.Errorf("text of %d bytes: %w", n, ErrTooLarge)
	}
	text := make([]byte, n)
	_, err := io.ReadFull(c, text)
	return text, err
}

// Certified returns the cluster that this node's certificate names, "" without
// a certificate.
func (m *Mux) Certified() (string, error) {
	c, err := m.credentials()
	if err != nil || c.cert == nil {
		return "", err
	}
	return ClusterIn(c.cert, m.config.Node)
}

// ClusterIn returns the cluster that a node's certificate names.
func ClusterIn(cert *tls.Certificate, node protocol.NodeID) (string, error) {
	_, others := nodesIn(cert.Leaf, "")
	for _, cluster := range others {
		if nodes, _ := nodesIn(cert.Leaf, cluster); slices.Contains(nodes, node) {
			return cluster, nil
		}
	}
	return "", fmt.Errorf("%w: it does not name node %q (%sCLUSTER/%s); issue one for it (millrace cert issue)", ErrCertificate, node, identityScheme, node)
}
