package bench

import "time"

// Survival returns the load that shows whether stored offsets push out messages. The messages fill a fifth of the
// stream's limit, and nobody publishes more, so retention has no other reason to delete one.
func Survival() TrackingLoad {
	return TrackingLoad{
		References: 20, Connections: 20, StoreRate: 10_000, QueryEvery: 50, Fill: 10_000, MaxLengthBytes: 5_000_000, SegmentBytes: 500_000,
		Publish: Load{Streams: 1, Size: 100, Frame: 100, Window: 10_000, Time: 40 * time.Second},
	}
}
