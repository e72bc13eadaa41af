package amqp

// AppendProperties appends the sections for properties that a person has typed, as pairs of key
// and value. A key such as subject or content_type sets the standard property, and any other key
// an application property. The keys must differ.
func AppendProperties(dst []byte, pairs [][2]string) []byte {
	var p Properties
	texts := map[string]*any{
		"message_id": &p.MessageID, "correlation_id": &p.CorrelationID, "subject": &p.Subject, "to": &p.To,
		"reply_to": &p.ReplyTo, "group_id": &p.GroupID, "reply_to_group_id": &p.ReplyToGroupID,
	}
	symbols := map[string]*any{"content_type": &p.ContentType, "content_encoding": &p.ContentEncoding}
	var application Map
	for _, pair := range pairs {
		switch key, value := pair[0], pair[1]; {
		case texts[key] != nil:
			*texts[key] = value
		case symbols[key] != nil:
			*symbols[key] = Symbol(value)
		default:
			application = append(application, key, value)
		}
	}
	if p != (Properties{}) {
		dst = AppendSection(dst, SectionProperties, p.List())
	}
	if len(application) > 0 {
		dst = AppendSection(dst, SectionApplicationProperties, application)
	}
	return dst
}
