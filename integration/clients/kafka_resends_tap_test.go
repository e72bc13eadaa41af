package clients

import (
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/internal/nettest"
)

// A produceTap has proxies that can lose the answers to Produce requests. It counts the stored batches whose answers
// it has lost, and their resends.
type produceTap struct {
	t         *testing.T
	listeners map[string]net.Listener // by target

	mu     sync.Mutex // guards what follows
	losing bool
	muted  map[net.Conn]bool // the connections that have lost an answer, and so must lose all later ones
	lost   map[tappedBatch]bool
	counts map[string]resendCount // by client id
}

type tappedBatch struct {
	topic               string
	partition, sequence int32
	producer            int64
	epoch               int16
}

// A resendCount counts a client's stored batches that have lost their answer, and those of them that it has sent again.
type resendCount struct{ lost, resent int }

func newProduceTap(t *testing.T) *produceTap {
	return &produceTap{t: t, listeners: map[string]net.Listener{}, muted: map[net.Conn]bool{}, lost: map[tappedBatch]bool{}, counts: map[string]resendCount{}}
}

// proxy returns an address that leads to target.
func (p *produceTap) proxy(target string) (addr string) {
	addr = nettest.FreeAddress(p.t)
	p.listen(addr, target)
	return addr
}

// refuse closes a target's proxy for a while, if it has one. KafkaJS would keep retrying a proxy that accepts
// connections for a dead node, and never look for the new leader.
func (p *produceTap) refuse(target string) (resume func()) {
	listener, ok := p.listeners[target]
	if !ok {
		return func() {}
	}
	harness.Must(p.t, listener.Close())
	return func() { p.listen(listener.Addr().String(), target) }
}

func (p *produceTap) listen(addr, target string) {
	listener, err := net.Listen("tcp", addr)
	harness.Must(p.t, err)
	p.listeners[target] = listener
	p.t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go p.relay(client, target)
		}
	}()
}

func (p *produceTap) relay(client net.Conn, target string) {
	defer client.Close()
	node, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer node.Close()
	var pending sync.Map // the frames of Produce requests, by correlation id
	go func() {
		defer node.Close()
		for request, err := ruleFrame(client); err == nil; request, err = ruleFrame(client) {
			if kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.Produce {
				pending.Store(string(request[8:12]), request)
			}
			if _, err := node.Write(request); err != nil {
				return
			}
		}
	}()
	muted := false
	for answer, err := ruleFrame(node); err == nil; answer, err = ruleFrame(node) {
		if request, ok := pending.LoadAndDelete(string(answer[4:8])); ok {
			muted = p.note(client, request.([]byte), answer)
		}
		if muted {
			continue
		}
		if _, err := client.Write(answer); err != nil {
			return
		}
	}
}

// note reports whether the answer is lost.
func (p *produceTap) note(conn net.Conn, request, answer []byte) bool {
	client, stored, err := storedBatches(request, answer)
	if err != nil {
		p.t.Errorf("decode a Produce call of %s: %v", client, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.losing {
		p.muted[conn] = true
	}
	muted := p.muted[conn]
	count := p.counts[client]
	for _, batch := range stored {
		switch {
		case muted && !p.lost[batch]:
			p.lost[batch] = true
			count.lost++
		case !muted && p.lost[batch]:
			delete(p.lost, batch)
			count.resent++
		}
	}
	p.counts[client] = count
	return muted
}

// storedBatches decodes the frames of a Produce call. It returns the batches that the answer calls stored, now or before.
func storedBatches(requestFrame, answerFrame []byte) (client string, stored []tappedBatch, err error) {
	request := kmsg.ProduceRequest{Version: int16(binary.BigEndian.Uint16(requestFrame[6:]))}
	answer := kmsg.ProduceResponse{Version: request.Version}
	requestBody := kbin.Reader{Src: requestFrame[12:]}
	answerBody := kbin.Reader{Src: answerFrame[8:]}
	client = requestBody.String()
	if request.IsFlexible() {
		kmsg.SkipTags(&requestBody)
		kmsg.SkipTags(&answerBody)
	}
	if err := errors.Join(request.ReadFrom(requestBody.Src), answer.ReadFrom(answerBody.Src)); err != nil {
		return client, nil, err
	}
	isStored := map[tappedBatch]bool{} // by topic and partition alone
	for _, topic := range answer.Topics {
		for _, p := range topic.Partitions {
			isStored[tappedBatch{topic: topic.Topic, partition: p.Partition}] = p.ErrorCode == 0 || p.ErrorCode == kerr.DuplicateSequenceNumber.Code
		}
	}
	for _, topic := range request.Topics {
		for _, p := range topic.Partitions {
			var b kmsg.RecordBatch
			if err := b.ReadFrom(p.Records); err != nil {
				return client, nil, err
			}
			if isStored[tappedBatch{topic: topic.Topic, partition: p.Partition}] {
				stored = append(stored, tappedBatch{topic: topic.Topic, partition: p.Partition, sequence: b.FirstSequence, producer: b.ProducerID, epoch: b.ProducerEpoch})
			}
		}
	}
	return client, stored, nil
}

func (p *produceTap) loseAnswers() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.losing = true
}

// heal closes the connections that have lost answers, so that their clients resend without waiting for a timeout.
func (p *produceTap) heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.losing = false
	for conn := range p.muted {
		_ = conn.Close() // it may be closed already
	}
}

func (p *produceTap) count(client string) resendCount {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts[client]
}
