package amqp10

// Sections are the parts of a stored message.
type Sections struct {
	Header, Annotations, Properties, Application Value
	Data                                         []byte // the first data section's content
	MoreData                                     []byte // all sections behind it
	EncodedBody                                  []byte // all sections from the first one with a value or a sequence on
}

// Split reports whether a message is a series of sections, each of the right type.
func (s *Sections) Split(message []byte) bool {
	for len(message) > 0 {
		section, encoded, ok := SplitDescriptor(message)
		if !ok {
			return false
		}
		v, rest, ok := SplitValue(encoded)
		isList := v.Is(List) || v.Code == EmptyList || v.Code == Null
		isMap := v.Is(Map) || v.Code == Null
		switch section {
		case SectionHeader:
			s.Header = v
			ok = ok && isList
		case SectionAnnotations:
			s.Annotations = v
			ok = ok && isMap
		case SectionProperties:
			s.Properties = v
			ok = ok && isList
		case SectionApplicationProperties:
			s.Application = v
			ok = ok && isMap
		case SectionData:
			if ok = ok && s.EncodedBody == nil && (v.Is(Binary) || v.Code == Null); s.Data == nil {
				s.Data = v.Content
				s.MoreData = rest
			}
		case SectionSequence, SectionValue:
			if ok = ok && s.Data == nil; s.EncodedBody == nil {
				s.EncodedBody = message
			}
		}
		if !ok || section < SectionData && s.EncodedBody != nil {
			return false
		}
		message = rest
	}
	return true
}

// AppendData appends the contents of all data sections. Split has checked them.
func (s *Sections) AppendData(dst []byte) []byte {
	dst = append(dst, s.Data...)
	for rest := s.MoreData; len(rest) > 0; {
		var v Value
		section, encoded, _ := SplitDescriptor(rest)
		if v, rest, _ = SplitValue(encoded); section == SectionData {
			dst = append(dst, v.Content...)
		}
	}
	return dst
}
