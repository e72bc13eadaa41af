package client

import (
	"time"

	"github.com/millrace/millrace/wire"
)

// First starts a consumer at the oldest message; see ConsumeFrom and BatchOptions.Start.
func First() wire.OffsetSpec { return wire.OffsetSpec{Type: wire.OffsetFirst} }

// Next starts a consumer at the next message that is published.
func Next() wire.OffsetSpec { return wire.OffsetSpec{Type: wire.OffsetNext} }

// Since starts a consumer at the first message that was stored at t or later. A future time is like Next.
func Since(t time.Time) wire.OffsetSpec { return wire.FromTimestamp(max(t.UnixMilli(), 0)) }
