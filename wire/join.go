package wire

import "encoding/binary"

// JoinPublishes extends a Publish with the entries of the frames that are buffered behind it.
// payload must be the last result of Next, and p its decoded form. JoinPublishes updates p, and
// returns the payload that a client would have sent for all those entries in one frame.
//
// It takes only valid Publish frames of the same publisher and version whose entries are all
// accepted, and lets the payload grow to at most bytesMax. Next returns the first other frame.
func (s *Splitter) JoinPublishes(payload []byte, p *Publish, bytesMax int) []byte {
	if s.Buffered() == 0 || p.Accepted < p.Count {
		return payload
	}
	entriesAt := len(payload) - len(p.entries)
	joined := s.buf[s.start-len(payload) : s.start] // grows over the frames that it takes
	for {
		frame, _ := s.peek() // Next reports the error
		if frame == nil || len(joined)+len(frame)-entriesAt > bytesMax {
			break
		}
		if key, version := Header(frame); key != KeyPublish || version != p.Version {
			break
		}
		next, err := DecodePublish(frame)
		if err != nil || next.PublisherID != p.PublisherID || next.Accepted < next.Count {
			break
		}
		s.start += SizeSize + len(frame)
		joined = append(joined, next.entries...)
		p.Count += next.Count
		p.Records += next.Records
	}
	binary.BigEndian.PutUint32(joined[entriesAt-4:], uint32(p.Count)) // the count precedes the entries
	p.Accepted, p.entries = p.Count, joined[entriesAt:]
	return joined[:len(joined):len(joined)]
}
