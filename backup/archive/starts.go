package archive

import "github.com/millrace/millrace/segstore/chunk"

// Starts are where DeleteRecords and trims have made a stream begin; see catalog.Starts.
//
// They are never newer than the stored offsets beside them. Kafka Streams deletes what it has committed, and a restore
// rewinds that commit. A newer start would hide the records whose results the restore lacks.
type Starts struct {
	Kafka Start `json:"kafka,omitzero"`
	Trim  Start `json:"trim,omitzero"`
}

// Start names the messages before an offset, except those that were stored after Newest.
type Start struct {
	Before chunk.Offset    `json:"before"`
	Newest chunk.Timestamp `json:"newest_ms"`
}

// Until leaves out the deletions that must have come after a time, because they name a later message.
func (s Starts) Until(at chunk.Timestamp) Starts {
	for _, start := range []*Start{&s.Kafka, &s.Trim} {
		if start.Newest > at {
			*start = Start{}
		}
	}
	return s
}
