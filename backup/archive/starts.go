package archive

import "github.com/millrace/millrace/segstore/chunk"

// Starts are where DeleteRecords and trims have made a stream begin; see catalog.Starts.
//
// They are never newer than the stored offsets beside them. Kafka Streams deletes what it has committed, and a restore
// rewinds that commit. A newer start would hide the records whose results the restore lacks.
type Starts struct {
	Kafka Start `json:"kafka,omitzero"`
	Trim  Start `json:"trim,omitzero"`
	// These say when each start last rose, or are 0.
	KafkaRaised chunk.Timestamp `json:"kafka_raised_ms,omitempty"`
	TrimRaised  chunk.Timestamp `json:"trim_raised_ms,omitempty"`
}

// Start names the messages before an offset, except those that were stored after Newest.
type Start struct {
	Before chunk.Offset    `json:"before"`
	Newest chunk.Timestamp `json:"newest_ms"`
}

// UndoDeletionsAfter drops the starts that have risen since a time, and sets UndeletedBefore.
func (d *Description) UndoDeletionsAfter(at chunk.Timestamp) {
	had := d.Starts.highest()
	if d.Starts = d.Starts.until(at); had > max(d.Starts.highest(), d.First) {
		d.UndeletedBefore = had
	}
}

func (s Starts) highest() chunk.Offset { return max(s.Kafka.Before, s.Trim.Before) }

// until leaves out the deletions that came after a time. Release 0.10 recorded no time, but a deletion is no older than the
// last message that it names.
func (s Starts) until(at chunk.Timestamp) (kept Starts) {
	if max(s.KafkaRaised, s.Kafka.Newest) <= at {
		kept.Kafka = s.Kafka
		kept.KafkaRaised = s.KafkaRaised
	}
	if max(s.TrimRaised, s.Trim.Newest) <= at {
		kept.Trim = s.Trim
		kept.TrimRaised = s.TrimRaised
	}
	return kept
}
