package socket

import (
	"bytes"
	"testing"
)

// The Kafka port takes a large field in whatever pieces arrive, so its buffer is empty before each read.
func TestReader_givesLargePiecesToACallerThatTakesAll(t *testing.T) {
	onBothPorts(t, func(t *testing.T, p *pausedPair) {
		sent := bytes.Repeat([]byte("0123456789"), 100_000)
		go p.client.Write(sent) // a failure shows as missing bytes
		var got []byte
		reads := 0
		for ; len(got) < len(sent); reads++ {
			held, err := p.reader.Peek(1)
			p.check(err)
			got = append(got, held...)
			p.reader.Skip(len(held))
		}
		if !bytes.Equal(got, sent) || reads > 100 { // TLS has about 70 records
			t.Errorf("%d reads gave %d bytes, which are the right ones: %t", reads, len(got), bytes.Equal(got, sent))
		}
	})
}

func TestReader_givesAFrameThatFillsItsFirstReadAtOnce(t *testing.T) {
	onBothPorts(t, func(t *testing.T, p *pausedPair) {
		frame := framed(make([]byte, len(p.reader.peek)-4))
		for range 2 {
			_, err := p.client.Write(frame)
			p.check(err)
			_, err = p.reader.Next()
			p.check(err)
		}
	})
}
