package declare

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// Words returns the text of an error for an AMQP client. Frameworks match RabbitMQ's error texts to
// decide whether to go on, so a refusal uses RabbitMQ's wording exactly where it applies.
func Words(err error) string {
	text := err.Error()
	for _, differs := range []error{catalog.ErrStreamDiffers, catalog.ErrExchangeDiffers} {
		text = strings.TrimPrefix(text, differs.Error()+": ")
	}
	for kind, missing := range map[string]error{"queue": catalog.ErrStreamMissing, "exchange": catalog.ErrExchangeMissing} {
		var name, vhost string
		if _, err := fmt.Sscanf(text, missing.Error()+": %q in virtual host %q", &name, &vhost); err == nil {
			return fmt.Sprintf("no %s '%s' in vhost '%s'", kind, name, vhost)
		}
	}
	return text
}
