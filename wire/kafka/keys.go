package kafka

import "fmt"

// keylessNamedMax bounds a KeylessError, and with it the answer to a batch of tiny compressed records.
const keylessNamedMax = 100

// KeylessError is the ErrInvalid of a batch that has records without a key.
type KeylessError struct {
	Indexes []int32 // of the first such records in the batch
}

func (e *KeylessError) Error() string {
	return fmt.Sprintf("%v: record %d has no key, which a compact topic needs", ErrInvalid, e.Indexes[0])
}

func (e *KeylessError) Unwrap() error { return ErrInvalid }

// CheckKeys returns a *KeylessError if a record's key is null. As on Kafka, an empty key counts as a key.
// It stops at a malformed record, whose fault AppendEntries names.
func (b *Batch) CheckKeys(records []byte) error {
	all := reader{data: records}
	var r record
	var keyless []int32
	for i := 0; i < b.Count && len(keyless) < keylessNamedMax && all.record(&r); i++ {
		if r.key == nil {
			keyless = append(keyless, int32(i))
		}
	}
	if keyless == nil {
		return nil
	}
	return &KeylessError{Indexes: keyless}
}
