package admin

// Bytes splits the size of a log or a segment by purpose.
type Bytes struct {
	User     uint64 `json:"user"` // what retention counts
	Trailer  uint64 `json:"trailer"`
	Delta    uint64 `json:"delta"`
	Snapshot uint64 `json:"snapshot"`
	Filter   uint64 `json:"filter"`
	Index    uint64 `json:"index"` // in separate index files
	Disk     uint64 `json:"disk"`  // of the segments' files
}

// Tracking returns the bytes of stored offsets and publishers' sequences.
func (b Bytes) Tracking() uint64 { return b.Trailer + b.Delta + b.Snapshot }

// Segment is one file of a log.
type Segment struct {
	File           string `json:"file"`
	Generation     uint32 `json:"generation"` // 0 as written, higher after each compaction
	UnitStart      bool   `json:"unit_start"` // begins a run of segments that retention deletes together
	State          string `json:"state"`      // active, sealed or damaged
	FirstLSN       uint64 `json:"first_lsn"`
	LastLSN        uint64 `json:"last_lsn"`
	FirstOffset    uint64 `json:"first_offset"`
	NextOffset     uint64 `json:"next_offset"`
	FirstTimestamp int64  `json:"first_timestamp_ms"` // of chunks with messages; 0: there are none
	LastTimestamp  int64  `json:"last_timestamp_ms"`
	Chunks         uint64 `json:"chunks"` // those with messages
	Records        uint64 `json:"records"`
	Bytes          Bytes  `json:"bytes"`
	TrackingBytes  uint64 `json:"tracking_bytes"` // of stored offsets
	SequenceBytes  uint64 `json:"sequence_bytes"` // of publishers
	// Droppable is what compaction could free now, and Dropped what it has freed since the
	// log was opened. Both are 0 for a stopped node.
	Droppable uint64 `json:"droppable_bytes"`
	Dropped   uint64 `json:"dropped_bytes"`
}

// Chunk is one chunk of a segment.
type Chunk struct {
	Position     int64  `json:"position"` // in the file
	LSN          uint64 `json:"lsn"`
	Epoch        uint64 `json:"epoch"`
	Type         string `json:"type"`
	Flags        string `json:"flags,omitempty"`
	FirstOffset  uint64 `json:"first_offset"`
	Entries      int    `json:"entries"`
	Records      uint32 `json:"records"`
	Timestamp    int64  `json:"timestamp_ms"`
	DataBytes    int    `json:"data_bytes"`
	TrailerBytes int    `json:"trailer_bytes"`
	FilterBytes  int    `json:"filter_bytes"`
}

// VerifyResult is the result of verifying one file.
type VerifyResult struct {
	Node     string   `json:"node,omitempty"` // absent for a stopped node
	File     string   `json:"file"`
	Chunks   uint64   `json:"chunks"`
	Records  uint64   `json:"records"`
	Bytes    int64    `json:"bytes"`    // of the file
	Problems []string `json:"problems"` // with positions; empty for a good file
	// Unknown is set if the node did not answer. Problems then has the reason.
	Unknown bool `json:"unknown,omitempty"`
}
