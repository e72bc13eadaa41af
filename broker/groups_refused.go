package broker

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/notices"
)

// GroupRefused is the notice about a Kafka client whose user may not join a group that a client leads. Its text is a
// RefusedGroup. It outlasts the alert's delay, because most clients end at the first refusal, whose code names no permission.
var GroupRefused = notices.Kind{Code: "kafka_group_refused", Lasts: 15 * time.Minute}

// RefusedGroup is the text of the notice GroupRefused. The user lacks the write permission for Resource.
type RefusedGroup struct{ User, VHost, Group, Resource string }

func (r RefusedGroup) String() string {
	return fmt.Sprintf("%q may not write to %q in %q", r.User, r.Resource, r.VHost)
}

// ReportRefusedGroup gives the notice GroupRefused. Any goroutine may call it.
func (c *Client) ReportRefusedGroup(group, resource string) {
	refused := RefusedGroup{User: c.access.user(), VHost: c.VHost(), Group: group, Resource: resource}
	c.config.Notices.Report(GroupRefused, notices.Subject{Name: refused.String()}, func(fmt.Stringer) fmt.Stringer { return refused })
}
