package archive

import (
	"bytes"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/tracking"
)

// withBatches is what a mirror gets. Two chunks have batches, and one of them follows an offset gap.
func withBatches() *Batch {
	b := extended()
	b.Chunks[1].Marks[0].Batches = tracking.KafkaBatches{{Base: 105, Count: 1}}
	b.Chunks[4].Marks[0].Batches = tracking.KafkaBatches{{Base: 108, Count: 1}, {Base: 109, Count: 2}}
	b.Sequences[1].Batches = tracking.KafkaBatches{{Base: 105, Count: 1}, {Base: 108, Count: 1}, {Base: 109, Count: 2}}
	return b
}

func TestGolden_batches(t *testing.T) {
	got, err := DecodeBatch(wantGolden(t, "testdata/v4.batch", withBatches().Encode()))
	must(t, err)
	if !reflect.DeepEqual(got, withBatches()) {
		t.Errorf("read %+v", got)
	}
}

func TestBatches_needVersion4(t *testing.T) {
	b := withBatches()
	for name, part := range map[string]*Batch{"a chunk": {Chunks: b.Chunks[4:]}, "a sequence": {Sequences: b.Sequences}} {
		if got := Version(be.Uint32(part.Encode()[len(magic):])); got != Version4 {
			t.Errorf("%s has version %d", name, got)
		}
	}
}

func TestBatches_countInTheSizeOfAChunk(t *testing.T) {
	c := sample().Chunks[0]
	longest := tracking.KafkaBatch{Base: math.MaxUint64, Count: math.MaxUint32}
	c.Marks[0].Batches = tracking.KafkaBatches{longest, longest, longest, longest, longest}
	for range 100 {
		c.Marks = append(c.Marks, Mark{Alias: 1})
	}
	if got := recordHeadBytes + len(onlyPayload(&Batch{Chunks: []Chunk{c}})) + crcBytes; got > c.Size() {
		t.Errorf("the record has %d bytes, and Size says %d", got, c.Size())
	}
}

func TestBatches_malformedAreRefused(t *testing.T) {
	const zero, nine = "\x00\x00\x00\x00\x00\x00\x00\x00", "\x00\x00\x00\x00\x00\x00\x00\x09"
	c := sample().Chunks[0]
	content := string(appendContentHead(nil, &c.Content)) + string(c.Data)
	for name, row := range map[string]struct {
		batches string
		valid   bool
	}{
		"one batch":                      {"\x03\x01\x09\x64", true},
		"more records than the sequence": {"\x03\x01\x0a\x64", false},
		"an empty batch":                 {"\x03\x01\x00\x64", false},
		"six batches":                    {"\x0d\x06" + strings.Repeat("\x01\x64", 6), false},
		"truncated":                      {"\x02\x01\x09", false},
		"a trailing byte":                {"\x04\x01\x09\x64\x00", false},
		"missing":                        {"", false},
	} {
		for kind, payload := range map[byte]string{
			kindKafkaSequence: nine + zero + "\x01p" + row.batches,
			kindKafkaChunk:    zero + zero + "\x00\x00\x00\x00\x01" + nine + "\x00\x00\x00\x00\x01p" + row.batches + content,
		} {
			if _, err := decodeRecord(kind, []byte(payload)); (err == nil) != row.valid {
				t.Errorf("%s in %c: %v", name, kind, err)
			}
		}
	}
}

func TestScan_refusesBatches(t *testing.T) {
	for name, spoil := range map[string]func(*Batch){
		"in a chunk":    func(b *Batch) { b.Chunks = withBatches().Chunks },
		"in a sequence": func(b *Batch) { b.Sequences = withBatches().Sequences },
	} {
		var file bytes.Buffer
		b := extended()
		spoil(b)
		complete(t, NewWriter(&file, Version4, 1, 100), b)
		if err := scanError(file.Bytes()); err == nil || !strings.Contains(err.Error(), "only mirrors") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
