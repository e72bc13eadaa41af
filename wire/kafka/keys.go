package kafka

import "fmt"

// CheckKeys returns an ErrInvalid for the first record whose key is null. As on Kafka, an empty key counts as a key.
// It stops at a malformed record, whose fault AppendEntries names.
func (b *Batch) CheckKeys(records []byte) error {
	all := reader{data: records}
	var r record
	for i := 0; i < b.Count && all.record(&r); i++ {
		if r.key == nil {
			return fmt.Errorf("%w: record %d has no key, which a compact topic needs", ErrInvalid, i)
		}
	}
	return nil
}
