package wire

import "encoding/binary"

// JoinPublishes extends a Publish with the entries of the frames that are buffered behind it.
// payload must be the last result of Next, and p its decoded form. JoinPublishes updates p, and
// returns the payload that a client would have sent for all those entries in one frame. Its count
// is right even if the client's was not.
//
// It takes only valid Publish frames of the same publisher and version whose entries are all
// accepted, and lets the payload grow to at most bytesMax. Next returns the first other frame.
func (s *Splitter) JoinPublishes(payload []byte, p *Publish, bytesMax int) []byte {
	entriesAt := len(payload) - len(p.entries)
	count := payload[entriesAt-4:] // it precedes the entries
	if s.Buffered() == 0 || p.Accepted < p.Count {
		binary.BigEndian.PutUint32(count, uint32(p.Count))
		return payload
	}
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
	binary.BigEndian.PutUint32(count, uint32(p.Count))
	p.Accepted = p.Count
	p.entries = joined[entriesAt:]
	return joined[:len(joined):len(joined)]
}
