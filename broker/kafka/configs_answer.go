package kafka

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// answerConfigs writes its answer in pieces. Tools describe all topics in one request, and each topic takes 2 KB, which is
// a hundred times its share of the request.
//
//	throttle i32 │ resources │ tags, from version 4
func (o *output) answerConfigs(correlation int32, a *kmsg.DescribeConfigsResponse) error {
	head := encoder{flexible: a.IsFlexible(), buf: appendAnswerHeader(nil, correlation, a.IsFlexible())}
	head.int32(0)
	head.length(len(a.Resources))
	tail := encoder{flexible: a.IsFlexible()}
	tail.tags()

	single := kmsg.DescribeConfigsResponse{Version: a.Version}
	resourcesAt := len(single.AppendTo(nil)) - len(tail.buf) // the length of one resource takes as many bytes as that of none
	var scratch []byte
	encode := func(i int) []byte {
		single.Resources = a.Resources[i : i+1]
		scratch = single.AppendTo(scratch[:0])
		return scratch[resourcesAt : len(scratch)-len(tail.buf)]
	}
	size := len(head.buf) - 4 + len(tail.buf)
	for i := range a.Resources {
		size += len(encode(i))
	}
	binary.BigEndian.PutUint32(head.buf, uint32(size))

	w := &o.socket
	w.Resume()
	w.Buf = append(w.Buf, head.buf...)
	for i := range a.Resources {
		if w.Buf = append(w.Buf, encode(i)...); len(w.Buf) >= answerPieceBytes {
			if err := w.Flush(); err != nil {
				return err
			}
		}
	}
	w.Buf = append(w.Buf, tail.buf...)
	return w.Flush()
}
