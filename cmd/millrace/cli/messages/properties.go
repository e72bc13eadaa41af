package messages

import (
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/wire/amqp"
)

// encodeProperties turns the values of --properties into the sections that precede each body.
// Standard properties have the same names as in the JSON of consume.
func encodeProperties(pairs []string) (sections []byte, err error) {
	var properties [][2]string
	seen := map[string]bool{}
	for _, pair := range pairs {
		key, value, found := strings.Cut(pair, "=")
		switch {
		case !found || key == "" || !utf8.ValidString(pair):
			return nil, terminal.Usage("--properties %s is not KEY=VALUE in UTF-8", pair).Suggest("--properties region=eu --properties subject=order")
		case seen[key]:
			return nil, terminal.Usage("--properties sets %q twice", key).Suggest("one value for each key")
		}
		seen[key] = true
		properties = append(properties, [2]string{key, value})
	}
	return amqp.AppendProperties(nil, properties), nil
}
