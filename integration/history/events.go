// Package history records what happened in a torture run.
//
// A Recorder writes events to one file, one JSON object a line, and Read loads them again. The
// checkers and the report need nothing else, so both can be repeated from the folder alone.
//
// Every time is the duration since the start of the run, on the monotonic clock of the test.
package history

import "time"

// Kind names a client operation.
type Kind string

// The kinds of operations, with the fields of Op that each one uses.
const (
	Publish     Kind = "publish"      // Reference, Filter, and one span in Messages; Value is the offset after it, if the client was told
	Sequence    Kind = "sequence"     // Reference; Value is the last publishing id
	Subscribe   Kind = "subscribe"    // Session, Offset, Filter; Reference names a group, and each turn is a session
	Deliver     Kind = "deliver"      // Session, Offset, Messages, Chunk; Value is the committed offset
	Unsubscribe Kind = "unsubscribe"  // Session
	Store       Kind = "store"        // Reference, Session, Value
	Query       Kind = "query"        // Reference, Session; Value is the stored offset, or 0 if there is none
	Commit      Kind = "commit"       // of a Kafka group: Reference, Value, Metadata
	FetchCommit Kind = "fetch-commit" // Reference; Value and Metadata are the answer, and Value is 0 if there is no commit
	Create      Kind = "create"       // fails if the stream exists
	Delete      Kind = "delete"       // fails if the stream is missing
	Lookup      Kind = "lookup"       // fails if the stream is missing
)

// Result tells whether an operation took effect.
type Result string

// The results of an operation.
const (
	OK      Result = "ok"
	Fail    Result = "fail"    // the broker refused it, so it has no effect
	Unknown Result = "unknown" // it may take effect at any time, or never
)

// Final is the client that reads every replica after all other clients have stopped.
const Final = "final"

// Op is a client operation. Every operation has a timeout, and is recorded when it ends.
type Op struct {
	Kind      Kind          `json:"kind"`
	Start     time.Duration `json:"start"`
	End       time.Duration `json:"end"`
	Result    Result        `json:"result"`
	Error     string        `json:"error,omitempty"`
	Client    string        `json:"client"`
	Node      string        `json:"node,omitempty"` // empty if the client library chose it
	Stream    string        `json:"stream"`
	Reference string        `json:"reference,omitempty"`
	Filter    string        `json:"filter,omitempty"`
	Session   uint32        `json:"session,omitempty"` // unique in the run
	Offset    uint64        `json:"offset,omitempty"`
	Value     uint64        `json:"value,omitempty"`
	Metadata  string        `json:"metadata,omitempty"`
	Messages  []Span        `json:"messages,omitempty"`
	Chunk     Chunk         `json:"chunk,omitzero"`      // zero if the client library hides chunks
	Coalesced bool          `json:"coalesced,omitempty"` // Chunk may stand for several stored ones
}

// HasStoredChunk reports whether Chunk must equal a chunk on disk.
func (o *Op) HasStoredChunk() bool { return o.Chunk.Records > 0 && !o.Coalesced }

// Count returns the number of messages that the operation published or delivered.
func (o *Op) Count() (n uint64) {
	for _, s := range o.Messages {
		n += s.Count
	}
	return n
}

// Span is a run of consecutively numbered messages of one producer. A message's number is also its
// publishing id. Producer 0 stands for bodies with a wrong checksum.
type Span struct {
	Producer uint32 `json:"producer"`
	First    uint64 `json:"first"`
	Count    uint64 `json:"count"`
}

// Last returns the number of the last message.
func (s Span) Last() uint64 { return s.First + s.Count - 1 }

// Chunk holds the header fields that must be the same for every reader of a chunk.
type Chunk struct {
	Base      uint64 `json:"base"`
	Records   uint64 `json:"records"`
	Epoch     uint64 `json:"epoch"`
	Timestamp int64  `json:"timestamp"`
	CRC       uint32 `json:"crc"`
}

// Effect tells the checkers what a fault does to its nodes.
type Effect string

// The effects of faults.
const (
	Harmless Effect = "harmless" // the nodes keep working, as in a leader transfer or a key rotation
	Skewed   Effect = "skewed"   // their clocks are wrong
	Down     Effect = "down"     // their processes end, and lose their memory
	Impaired Effect = "impaired" // they are paused or cut off, or their disks are full, slow or failing
)

// Fault lasts from just before its injection until its nodes are repaired and ready. It leaves all
// other nodes working and connected to each other.
type Fault struct {
	Kind   string        `json:"kind"`
	Effect Effect        `json:"effect"`
	Nodes  []string      `json:"nodes,omitempty"`
	Detail string        `json:"detail,omitempty"`
	Start  time.Duration `json:"start"`
	End    time.Duration `json:"end"`
	// Lasting means that the fault stayed until the cluster had moved on without its node, or for
	// much longer than that may take.
	Lasting bool `json:"lasting,omitempty"`
}

// Status is a node's answer to `millrace status`. It is sampled about once a second.
type Status struct {
	At       time.Duration `json:"at"`
	Node     string        `json:"node"`
	Problems []string      `json:"problems,omitempty"` // none means that all is well
	Blocked  []string      `json:"blocked,omitempty"`  // the streams whose publishers wait
}

// Leader is a node's own claim that it leads a stream, with its stats. It is sampled about once
// a second. An empty Stream stands for the metadata.
type Leader struct {
	At       time.Duration `json:"at"`
	Stream   string        `json:"stream,omitempty"`
	Node     string        `json:"node"`
	Epoch    uint64        `json:"epoch,omitempty"`
	Replicas []string      `json:"replicas,omitempty"`
	Window   time.Duration `json:"window,omitempty"` // the stores that a crash of all nodes may lose
	First    uint64        `json:"first,omitempty"`
	Next     uint64        `json:"next,omitempty"`
	Bytes    uint64        `json:"bytes,omitempty"` // of messages
	// InBucket counts the messages from First on that have left the node's disk.
	InBucket uint64 `json:"in_bucket,omitempty"`
	// Compactions counts the segments that the node has compacted since its start.
	Compactions uint64 `json:"compactions,omitempty"`
}

// Exit is the end of a node's process, or its failure to start.
type Exit struct {
	At       time.Duration `json:"at"`
	Node     string        `json:"node"`
	Expected bool          `json:"expected"`      // a fault explains it
	Log      string        `json:"log,omitempty"` // the last lines, including any panic
}

// Usage is a sample of a node's resources.
type Usage struct {
	At          time.Duration `json:"at"`
	Node        string        `json:"node"`
	Resident    int64         `json:"resident"` // bytes
	Descriptors int           `json:"descriptors"`
}

// Stream describes a stream that exists for the whole run. A zero limit is no limit.
type Stream struct {
	Name         string        `json:"name"`
	MessageBytes uint64        `json:"message_bytes"` // of each body
	SegmentBytes uint64        `json:"segment_bytes,omitempty"`
	BytesMax     uint64        `json:"bytes_max,omitempty"`
	AgeMax       time.Duration `json:"age_max,omitempty"`
	// Operated means that the operator changes its limits and replicas, and deletes it for a while.
	Operated bool `json:"operated,omitempty"`
	// Kafka means that its producers are idempotent ones on the Kafka port, and that each batch fits a chunk.
	Kafka bool `json:"kafka,omitempty"`
	// Packs means that it has compression.type=producer.
	Packs bool `json:"packs,omitempty"`
}

// Replica is the content of a replica's files after the run.
type Replica struct {
	Stream       string            `json:"stream"`
	Node         string            `json:"node"`
	First        uint64            `json:"first"`
	Next         uint64            `json:"next"`
	Tail         string            `json:"tail"` // the last epoch and LSN, and the running digest
	Chunks       []Chunk           `json:"chunks"`
	PackedChunks int               `json:"packed_chunks,omitempty"`
	Offsets      map[string]uint64 `json:"offsets"`
	Sequences    map[string]uint64 `json:"sequences"`
	// Kafka has each group's metadata and each producer's last batches, by name.
	Kafka   map[string]string `json:"kafka,omitempty"`
	Problem string            `json:"problem,omitempty"` // from the verification of the files
}

// Table is one reading of a compact topic, from its start to its end.
type Table struct {
	At       time.Duration `json:"at"`
	Reader   string        `json:"reader"`
	Next     uint64        `json:"next"`
	Messages int           `json:"messages"`          // that compaction has left
	Problem  string        `json:"problem,omitempty"` // how they differ from the written ones
}

// Recovery tells how long a client or a stream's replicas took to work again after the last fault.
type Recovery struct {
	What  string        `json:"what"`
	Start time.Duration `json:"start"`
	End   time.Duration `json:"end"`
	Error string        `json:"error,omitempty"` // set if it never recovered
}

// Run describes the run itself. If it is recorded more than once, the last one counts.
type Run struct {
	Seed    uint64    `json:"seed"`
	Began   time.Time `json:"began"`
	Nodes   []string  `json:"nodes"`             // at the start
	Defect  string    `json:"defect,omitempty"`  // the deliberate defect in the build
	Skipped []string  `json:"skipped,omitempty"` // the faults that this machine cannot cause
	// Operator is set if the random operator takes part.
	Operator bool `json:"operator,omitempty"`
	// Bucket is set if old messages leave the disks for a bucket.
	Bucket bool `json:"bucket,omitempty"`
	// Pipeline is set if the pipeline runs.
	Pipeline bool `json:"pipeline,omitempty"`
}

// Finding is a violation that a checker has found.
type Finding struct {
	Checker string // "V1"
	Text    string
	At      time.Duration
	Ops     []Op   // the operations involved
	HTML    string // porcupine's diagram as a whole page, if there is one
}

// CheckResult is the result of one checker. It has passed if there are no findings.
type CheckResult struct {
	Checker  string // "V1"
	Claim    string // "no confirmed message is lost"
	Judged   int    // how many of Unit it has checked
	Unit     string // "messages"
	Found    int    // the number of violations; Findings holds only the first few
	Findings []Finding
}

// Part is an object that was seen in the bucket. Retention deletes all of its messages at once.
type Part struct {
	Stream       string `json:"stream"`
	First        uint64 `json:"first"`
	Next         uint64 `json:"next"`
	PackedChunks int    `json:"packed_chunks,omitempty"`
}
