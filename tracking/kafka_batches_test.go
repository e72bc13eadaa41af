package tracking

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

var testProducer = KafkaProducerName(7, 0, "t", 0)

// tens returns batches of ten records each.
func tens(bases ...chunk.Offset) (b KafkaBatches) {
	for _, base := range bases {
		b.Add(KafkaBatch{Base: base, Count: 10})
	}
	return b
}

func TestKafkaBatches_afterAnItem(t *testing.T) {
	for _, tt := range []struct {
		name         string
		sequence     uint64
		listed, want KafkaBatches
	}{
		{"the next batch", 50, tens(500), tens(100, 200, 300, 400, 500)},
		{"more than five", 60, tens(500, 600), tens(200, 300, 400, 500, 600)},
		{"the same sequence", 40, tens(), tens(100, 200, 300, 400)},
		{"the same batches", 40, tens(100, 200, 300, 400), tens(100, 200, 300, 400)},
		{"records without a batch", 45, tens(), tens()},
		{"a batch after such records", 55, tens(500), tens(500)},
		{"a lower sequence", 30, tens(), tens()},
	} {
		l := newTestLog(t, Caps{})
		l.user(nil, SequenceUpdate{Ref: testProducer, Sequence: 40, Batches: tens(100, 200, 300, 400)})
		l.user(nil, SequenceUpdate{Ref: testProducer, Sequence: tt.sequence, Batches: tt.listed})
		for _, where := range []string{"trailer", "snapshot"} {
			if got, _ := l.state.Sequence([]byte(testProducer)); got.Batches != tt.want {
				t.Errorf("%s, after the %s: %v", tt.name, where, got.Batches)
			}
			l.snapshot(0, 0)
		}
	}
}

func TestApply_malformedBatchesAndMetadata(t *testing.T) {
	const sequence, offset = "\x01\x01p\x0a", "\x11\x01g\x01\x05"
	for name, payload := range map[string]string{
		"no batch":                     sequence + "\x31\x00",
		"six batches":                  sequence + "\x31\x06\x01\x00\x01\x01\x01\x02\x01\x03\x01\x04\x01\x05",
		"a batch without records":      sequence + "\x31\x01\x00\x00",
		"more records than sequences":  sequence + "\x31\x01\x0b\x00",
		"a batch that is cut short":    sequence + "\x31\x01\x01",
		"batches twice":                sequence + "\x31\x01\x01\x00\x31\x01\x01\x00",
		"batches after an offset":      offset + "\x31\x01\x01\x00",
		"metadata after a sequence":    sequence + "\x32\x01m",
		"metadata of a forgotten name": "\x12\x01g\x01\x32\x01m",
		"metadata that is cut short":   offset + "\x32\x02m",
		"metadata above the limit":     offset + "\x32\x81\x20" + string(make([]byte, MetadataLengthMax+1)),
	} {
		h := chunk.Header{Type: chunk.User, LSN: 1, Epoch: 1}
		if err := New(Caps{}, 1).Apply(&h, []byte(payload)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
