package messages

import (
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/cli/terminal"
	"github.com/millrace/millrace/wire/amqp"
)

// encodeProperties turns the values of --properties into the sections that precede each body.
// Standard properties have the same names as in the JSON of consume.
func encodeProperties(pairs []string) (sections []byte, err error) {
	var p amqp.Properties
	texts := map[string]*any{
		"message_id": &p.MessageID, "correlation_id": &p.CorrelationID, "subject": &p.Subject, "to": &p.To,
		"reply_to": &p.ReplyTo, "group_id": &p.GroupID, "reply_to_group_id": &p.ReplyToGroupID,
	}
	symbols := map[string]*any{"content_type": &p.ContentType, "content_encoding": &p.ContentEncoding}
	var application amqp.Map
	seen := map[string]bool{}
	for _, pair := range pairs {
		key, value, found := strings.Cut(pair, "=")
		switch {
		case !found || key == "" || !utf8.ValidString(pair):
			return nil, terminal.Usage("--properties %s is not KEY=VALUE in UTF-8", pair).Suggest("--properties region=eu --properties subject=order")
		case seen[key]:
			return nil, terminal.Usage("--properties sets %q twice", key).Suggest("one value for each key")
		case texts[key] != nil:
			*texts[key] = value
		case symbols[key] != nil:
			*symbols[key] = amqp.Symbol(value)
		default:
			application = append(application, key, value)
		}
		seen[key] = true
	}
	if p != (amqp.Properties{}) {
		sections = amqp.AppendSection(sections, amqp.SectionProperties, p.List())
	}
	if len(application) > 0 {
		sections = amqp.AppendSection(sections, amqp.SectionApplicationProperties, application)
	}
	return sections, nil
}
