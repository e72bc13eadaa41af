package broker

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/notices"
)

// GroupRefused is the notice about a Kafka client whose user may not use a group. Its text is a RefusedGroup. It
// outlasts the alert's delay, because most clients end at the first refusal, whose code names no permission.
var GroupRefused = notices.Kind{Code: "kafka_group_refused", Lasts: 15 * time.Minute}

// RefusedGroup is the text of the notice GroupRefused.
type RefusedGroup struct {
	User, VHost, Group string
	// NeedsWrite means that a client leads the group, so the groups pattern is not enough.
	NeedsWrite bool
}

func (r RefusedGroup) String() string {
	if r.NeedsWrite {
		return fmt.Sprintf("%q may not write to %q in %q", r.User, catalog.GroupResource(r.Group), r.VHost)
	}
	return fmt.Sprintf("the groups pattern of %q in %q does not match %q", r.User, r.VHost, r.Group)
}

// IsGranted reports whether the user has the missing right by now. A token's rights are not in the catalog.
func (r RefusedGroup) IsGranted(view *catalog.State) bool {
	p, exists := view.Permission(r.VHost, r.User)
	if exists && r.NeedsWrite {
		return p.Allows(catalog.Write, catalog.GroupResource(r.Group))
	}
	return exists && p.AllowsGroup(r.Group)
}

// MayUseGroup reports whether the user may join a Kafka group, and change its offsets. Any goroutine may call it.
func (c *Client) MayUseGroup(group string) bool {
	return c.access.login.Identity().MayUseGroup(c.access.directory.View(), c.access.vhost, group)
}

// ReportRefusedGroup gives the notice GroupRefused. Any goroutine may call it.
func (c *Client) ReportRefusedGroup(group string, needsWrite bool) {
	refused := RefusedGroup{User: c.access.user(), VHost: c.VHost(), Group: group, NeedsWrite: needsWrite}
	c.config.Notices.Report(GroupRefused, notices.Subject{Name: refused.String()}, func(fmt.Stringer) fmt.Stringer { return refused })
}
