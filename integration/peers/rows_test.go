package peers

import (
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
)

// A row is one load, measured in turn on a Millrace subject and on the peers that its lines name.
type row struct {
	id, work string
	subject  *subject
	load     load
	lines    []line
}

// A line of the table compares one metric with a peer's. The peer and the goal are optional.
type line struct {
	metric metric
	peer   *subject
	goal   goal
}

// A load is the work of a row. It has either round or whole.
type load struct {
	// round measures one round. It must call r.measure once.
	round func(r *round)
	// whole measures a row whose rounds share their preparations, or overlap.
	whole func(t *testing.T, run *run, into *result)
	// latency makes the rounds less tolerant of freezes.
	latency bool
	// cold skips the warm-up, for a load that has its own.
	cold bool
	// many means that the load uses r.manyStreams.
	many bool
	// needs, if set, says why this machine can't run the load. The row is then skipped with a note.
	needs func() error
	// roundsMax, unless it is 0, suits a long load that the page does not show.
	roundsMax int
	// peersFrom names an earlier row whose rounds of the peers count for this one too.
	peersFrom string
}

func once(l load) load { return inRounds(1, l) }

func inRounds(rounds int, l load) load {
	l.roundsMax = rounds
	return l
}

// traffic has one publisher for each stream.
func traffic(streams, size, frame, window int) bench.Load {
	return bench.Load{Producers: streams, Consumers: streams, Streams: streams, Size: size, Frame: frame, Window: window}
}

var (
	small  = traffic(1, 100, 100, 10_000)
	large  = traffic(1, 1024, 100, 10_000)
	single = traffic(1, 100, 1, 10_000)
)

// pageRows make the default run. The letter of an id names its group: S for stored offsets, K for bulk work,
// D for delivery, L for live traffic and many streams, T for the latency tail, F for floods of small frames,
// R for other comparisons with a release, and N or X for the rest.
//
// Kafka is in none of these rows. Each round starts its broker anew, and Kafka needs most of a minute
// to reach its speed. kafkaRows compare with a warm one.
//
// L1, L2, L4 and K5 compare no latency with RabbitMQ. A second client on an idle machine measured
// about 1 ms where L1 and L4 gave RabbitMQ about 50 ms, and the difference is not explained.
var pageRows = []row{
	{"S1", "20 consumers store 10,000 offsets a second for 40 s", millrace1, load{whole: survival}, []line{
		{messagesLeft, rabbit1, atLeast(100)}, {rate, rabbit1, noGoal}}},
	{"S2", "store offsets over 20 connections", millrace1, load{round: storeFlat}, []line{
		{rate, rabbit1, noGoal}, {cpu, rabbit1, noGoal}}},
	{"S3", "200/s while 500 consumers store each offset", millrace1, load{round: besideStorers, cold: true}, append([]line{
		{confirmP50, rabbit1, noGoal}}, costOfStores...)},
	{"D1", "replay messages that arrived one by one", millrace1, load{whole: replaySingles}, []line{
		{distantRate, rabbit1, ratioAtLeast(50)}, {distantRate, nats1, ratioAtLeast(1)}, {rate, rabbit1, noGoal}, {rate, nats1, ratioAtLeast(3)},
		{arrivalRate, nil, atLeast(1000)}, {roundTrip, nil, noGoal}, {linkLoad, nil, atMost(0.5)}}},
	{"D2", "filter for one value of 100, in batches of 1,000", millrace1, load{round: filterScan}, []line{
		{rate, rabbit1, ratioAtLeast(2)}}},
	{"N1", "publish 100 B, one message a frame", millrace1, publish(single), []line{
		{rate, rabbit1, noGoal}, {cpu, rabbit1, noGoal}, {clientCPU, rabbit1, noGoal}, {segments, rabbit1, noGoal}}},
	{"N8", "publish 100 B, one message a frame, with RabbitMQ's Go client", millrace1, load{round: publishOfficial}, []line{
		{rate, rabbit1, ratioAtLeast(1)}, {cpu, rabbit1, noGoal}, {clientCPU, rabbit1, noGoal}, {segments, rabbit1, noGoal}}},
	{"K1", "publish 100 B", millrace1, publish(small), []line{
		{rate, rabbit1, noGoal}, {cpu, rabbit1, noGoal}}},
	{"K2", "publish 100 B, 3 nodes", millrace3, publish(small), []line{
		{rate, rabbit3, noGoal}}},
	{"K3", "publish 1 KiB", millrace1, publish(large), []line{
		{rate, rabbit1, noGoal}, {cpu, rabbit1, noGoal}}},
	{"N3", "read 100 B", millrace1, read(small), []line{
		{rate, rabbit1, withinNoise}}},
	{"N4", "publisher to consumer, 1,000/s", millrace1, endToEnd(single, 1000), []line{
		{p50, rabbit1, noGoal}, {p50, nats1, noGoal}, {p50, natsSync1, noGoal}}},
	{"L6", "1,000 streams, a message a second each", millrace1, load{round: quietStreams, cold: true, many: true}, []line{
		{cpu, nats1, ratioAtMost(1.5)}}},
	{"T0", "3 MB/s of single messages for a minute", millrace1, aMinute(1, nil), []line{
		{confirmP999, rabbit1, noGoal}, {confirmP999, nats1, noGoal}, {steadyP999, rabbit1, noGoal}, {steadyP999, nats1, noGoal},
		{confirmMax, rabbit1, noGoal}, {confirmMax, nats1, noGoal}}},
}

var costOfStores = []line{{confirmP99, nil, noGoal}, {withoutStoresP99, nil, noGoal}, {storesSlowdown, nil, atMost(2)},
	{batchedSlowdown, nil, atMost(2)}, {cpu, nil, noGoal}, {consumersCores, nil, noGoal}}

// flatTail compares a whole minute with the baseline's seconds between checkpoints.
func flatTail(baseline *subject) []line {
	return []line{{goalP999, baseline, ratioAtMost(2)}, {steadyP999, baseline, ratioAtMost(2)},
		{confirmP999, baseline, noGoal}, {confirmMax, baseline, noGoal}, {confirmP50, baseline, noGoal}}
}

// fullReplay shows that the live stream is not fast at the replay's cost.
var fullReplay = atLeast(0.8 * diskReadBytes / 1e6)

// releaseRows show that one busy stream is as fast as in the last release.
// ROWS=release picks them, and a missed goal then fails the run.
var releaseRows = append([]row{
	{"R1", "publish 100 B", millrace1, publish(small), []line{{rate, released1, withinNoise}}},
	{"R2", "publish 100 B, 3 nodes", millrace3, publish(small), []line{{rate, released3, withinNoise}}},
	{"R8", "store offsets over 20 connections", millrace1, load{round: storeFlat}, []line{{rate, released1, ratioAtLeast(0.95)}}},
	{"R7", "10,000/s over 1,000 new streams, disk capped at 3,000 writes/s", millrace1,
		inRounds(5, spread{perSecond: 10_000, writesMax: 3000, span: 25 * time.Second, atOnce: true}.load()),
		[]line{{confirmP99, released1, ratioAtMost(1.25)}, {confirmP50, released1, ratioAtMost(1.15)}}},
}, kafkaReleaseRows...)

var (
	sameTail   = []line{{confirmP50, released1, noGoal}, {confirmP99, released1, ratioAtMost(1.25)}}
	sameMedian = []line{{confirmP50, released1, ratioAtMost(1.15)}, {confirmP99, released1, noGoal}}
)

var sameRate = []line{{rate, released1, ratioAtLeast(0.9)}, {cpu, released1, noGoal}}

// extraRows are not on the page. ROWS=extra picks them.
var extraRows = []row{
	{"S4", "200/s while 500 consumers store each offset, 3 nodes", millrace3, load{round: besideStorers, cold: true}, costOfStores},
	{"K5", "10,000/s over 1,000 streams, disk capped at 3,000 writes/s", millrace1, spread{perSecond: 10_000, writesMax: 3000, span: checkpointSpan}.load(), []line{
		{rate, oneStream1, ratioAtLeast(0.98)}, {confirmP50, oneStream1, ratioAtMost(3)}, {confirmP99, oneStream1, ratioAtMost(10)},
		{deviceWrites, oneStream1, noGoal}, {deviceFlushes, oneStream1, noGoal}, {sharedSyncs, oneStream1, noGoal}, {ownSyncs, nil, noGoal}}},
	{"R3", "10,000/s over 1,000 streams, disk capped at 3,000 writes/s", millrace1,
		once(spread{perSecond: 10_000, writesMax: 3000, span: holdsSpan}.load()), sameTail},
	{"R4", "10,000/s over 1,000 streams", millrace1, once(spread{perSecond: 10_000, span: holdsSpan}.load()), sameMedian},
	// R3 and R4 can saturate two slow cores, and their tails then measure the CPU.
	{"R5", "5,000/s over 1,000 streams, disk capped at 3,000 writes/s", millrace1,
		once(spread{perSecond: 5000, writesMax: 3000, span: holdsSpan}.load()), sameTail},
	{"R6", "5,000/s over 1,000 streams", millrace1, once(spread{perSecond: 5000, span: holdsSpan}.load()), sameMedian},
	{"F1", "one message a frame, with RabbitMQ's Go client", millrace1, load{round: publishOfficial}, sameRate},
	{"F2", "one message a frame, a window of 1", millrace1, publish(traffic(1, 100, 1, 1)), sameRate},
	{"F3", "one message a frame, a window of 100", millrace1, publish(traffic(1, 100, 1, 100)), sameRate},
	{"F4", "frames of 100", millrace1, publish(small), sameRate},
	{"F5", "publisher to consumer, 30,000/s", millrace1, endToEnd(single, 30_000), []line{
		{p50, released1, noGoal}, {p99, released1, noGoal}, {cpu, released1, noGoal}}},
	{"L8", "5,000/s over 200 streams", millrace1, load{round: medianOverStreams, cold: true, many: true}, []line{
		{confirmP50, rabbit1, noGoal}, {lessSyncs, rabbit1, ratioAtMost(1)}}},
	{"T1", "3 MB/s of single messages for a minute", millrace1, aMinute(1, nil), flatTail(calm1)},
	{"T2", "3 MB/s for a minute over 1,000 streams", millrace1, once(aMinute(0, nil)), flatTail(calm1)},
	{"T3", "3 MB/s for a minute, 3 nodes", millrace3, once(aMinute(1, nil)), flatTail(calm3)},
	retentionJob.row("T4"),
	compactionJob.row("T5"),
	scrubJob.row("T6"),
	uploadJob.row("T7"),
	{"K4", "publish 1 KiB, 3 nodes", millrace3, publish(large), []line{
		{rate, rabbit3, noGoal}, {written, disk, ratioAtLeast(1)}}},
	{"L1", "1,000/s beside a replay from a disk that reads 125 MB/s", millrace1, oneReplay.load(), []line{
		{confirmP99, disk, ratioAtMost(2)}, {confirmP50, nil, noGoal}, {againstAlone, nil, atMost(1.5)}, {replayed, nil, fullReplay}}},
	{"L2", "1,000/s for a minute, beside 8 replays of 4 GB in 1 GB of memory", millrace1, eightReplays.load(), []line{
		{confirmP50, nil, noGoal}, {confirmP99, nil, noGoal}, {againstAlone, nil, atMost(2)},
		{replayed, rabbit1, fullReplay}, {sharedP50, nil, noGoal}, {sharedP99, nil, noGoal}}},
	{"L3", "1,000/s beside a publisher at full speed", millrace1, load{round: besideFullSpeed, cold: true}, []line{
		{confirmP50, rabbit1, noGoal}, {confirmP99, rabbit1, noGoal},
		{plainP50, nil, noGoal}, {plainP99, nil, noGoal}, {againstPlain, nil, atMost(1.5)}}},
	{"L4", "10,000/s over 1,000 streams", millrace1, spread{perSecond: 10_000, span: defaultSpan}.load(), []line{
		{confirmP50, nil, noGoal}, {confirmP99, disk, noGoal}, {cpu, rabbit1, noGoal}}},
	{"L5", "10,000/s over 1,000 streams, 3 nodes", millrace3, spread{perSecond: 10_000, span: defaultSpan}.load(), []line{
		{cpu, rabbit3, ratioAtMost(0.3)}, {rate, rabbit3, noGoal}}},
	{"L7", "start with 10,000 streams after a regular stop", millrace1, load{whole: restart}, []line{
		{startTime, released1, noGoal}, {startCPU, released1, noGoal}}},
	{"N2", "publish 100 B, one message a frame, 3 nodes", millrace3, publish(single), []line{
		{rate, rabbit3, noGoal}}},
	{"N5", "publisher to consumer, 20,000/s", millrace1, endToEnd(single, 20_000), []line{
		{p50, rabbit1, noGoal}, {p99, rabbit1, noGoal}, {p99, disk, noGoal}}},
	{"N7", "start and memory", millrace1, load{round: footprint, cold: true}, []line{
		{startTime, nats1, noGoal}, {idleMemory, nats1, noGoal}, {peakMemory, nats1, noGoal}}},
	{"X1", "publish 100 B, 3 nodes with TLS between them", millraceTLS, publish(small), []line{
		{rate, withoutTLS, noGoal}, {cpu, withoutTLS, noGoal}}},
	{"X2", "publish 1 KiB, 3 nodes with TLS between them", millraceTLS, publish(large), []line{
		{rate, withoutTLS, noGoal}, {cpu, withoutTLS, noGoal}}},
	{"X3", "publisher to consumer, 1,000/s, 3 nodes", millrace3, endToEnd(single, 1000), []line{
		{p50, nats3, noGoal}, {p99, nats3, noGoal}, {p99, disk, noGoal}}},
	{"X4", "publish 50/s beside 1,000 consumers at the tail", millrace1, load{round: tailReaders, cold: true}, []line{
		{confirmP50, rabbit1, noGoal}, {slowdown, rabbit1, noGoal}, {readersP50, rabbit1, noGoal}}},
	{"X5", "publish 100 B, both brokers sync", millrace1, publish(small), []line{
		{rate, natsSync1, noGoal}}},
}

// A headline is a row of docs/performance.md. It shows one metric of a measured row, beside each peer.
type headline struct {
	id     string
	metric metric
	text   string
}

var headlines = []headline{
	{"S1", messagesLeft, "messages that survive when consumers commit 10,000 times a second"},
	{"S2", rate, "store offsets over 20 connections"},
	{"S3", confirmP50, "median time to publish, while 500 consumers commit every message"},
	{"K1", rate, "publish 100 B in batches"},
	{"K1", cpu, "broker CPU per message of 100 B"},
	{"K2", rate, "publish 100 B on three nodes"},
	{"K3", rate, "publish 1 KiB in batches"},
	{"K3", cpu, "broker CPU per message of 1 KiB"},
	{"N8", rate, "publish without batching, with RabbitMQ's Go client"},
	{"N1", rate, "publish without batching, with Millrace's benchmark client"},
	{"N3", rate, "replay batches"},
	{"D1", distantRate, "replay messages that were published one by one, over a 2 ms link"},
	{"D1", rate, "the same on loopback"},
	{"D2", rate, "scan with a filter that selects 1 %"},
	{"N4", p50, "median time from publisher to consumer, at 1,000/s"},
	{"T0", confirmP999, "p99.9 confirm time for 3 KB messages, at 1,000/s for one minute"},
	{"L6", cpu, "CPU per message on 1,000 quiet streams"},
}
