package broker

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/notices"
)

// AlterRefused is the notice about a Kafka client whose user lacks catalog.KafkaAlterTag. Its text is a RefusedAlter.
// A client that keeps trying renews it, and a single attempt expires before the alert fires.
var AlterRefused = notices.Kind{Code: "kafka_alter_refused", Lasts: 15 * time.Minute}

// RefusedAlter is the text of the notice AlterRefused. Topic is that of the latest call, or empty.
type RefusedAlter struct{ User, Call, VHost, Topic string }

func (r RefusedAlter) String() string {
	if r.Topic == "" {
		return fmt.Sprintf("%s by %q in %q", r.Call, r.User, r.VHost)
	}
	return fmt.Sprintf("%s by %q on %q in %q", r.Call, r.User, r.Topic, r.VHost)
}

// ReportRefusedAlter gives the notice AlterRefused, once for each user, call and virtual host. Any goroutine may call it.
func (c *Client) ReportRefusedAlter(call, topic string) {
	refused := RefusedAlter{User: c.access.user(), Call: call, VHost: c.VHost()}
	subject := notices.Subject{Name: refused.String()}
	refused.Topic = topic
	c.config.Notices.Report(AlterRefused, subject, func(fmt.Stringer) fmt.Stringer { return refused })
}
