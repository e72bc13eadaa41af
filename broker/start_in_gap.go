package broker

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/notices"
	"github.com/millrace/millrace/segstore/chunk"
)

// StalledInGap is the notice about a client that steps through an offset gap, and ignores the messages after it.
var StalledInGap = notices.Kind{Code: "stalled_in_gap", Lasts: 15 * time.Minute}

// ReportStalledInGap gives the notice StalledInGap. Any goroutine may call it.
func (c *Client) ReportStalledInGap(stream *catalog.Stream, requested chunk.Offset) {
	text := fmt.Sprintf("%s reads %q in %q at offset %d", c.name, stream.Name, stream.VHost, requested)
	subject := notices.Subject{Stream: uint64(stream.Incarnation)}
	c.config.Notices.Report(StalledInGap, subject, func(fmt.Stringer) fmt.Stringer { return notices.Text(text) })
}
