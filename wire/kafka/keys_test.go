package kafka

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"
)

func TestCheckKeys(t *testing.T) {
	keyed := sample{key: []byte("k"), value: []byte("v")}
	for name, row := range map[string]struct {
		last    sample
		refused bool
	}{
		"a key":        {keyed, false},
		"a tombstone":  {sample{key: []byte("k")}, false},
		"an empty key": {sample{key: []byte{}}, false},
		"a long key":   {sample{key: make([]byte, 20_000)}, false},
		"no key":       {sample{value: []byte("v")}, true},
		"a long value": {sample{value: make([]byte, 20_000), headers: pairs("h", "v")}, true},
	} {
		b, err := ParseBatch(encode(0, keyed, row.last))
		if err != nil {
			t.Fatal(err)
		}
		if err := b.CheckKeys(b.Records); errors.Is(err, ErrInvalid) != row.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCheckKeys_namesTheRecords(t *testing.T) {
	keyed := sample{key: []byte("k")}
	b, err := ParseBatch(encode(0, slices.Repeat([]sample{keyed, {}}, 2*keylessNamedMax)...))
	if err != nil {
		t.Fatal(err)
	}
	keyless, ok := errors.AsType[*KeylessError](b.CheckKeys(b.Records))
	if !ok || len(keyless.Indexes) != keylessNamedMax || !slices.Equal(keyless.Indexes[:3], []int32{1, 3, 5}) {
		t.Errorf("got %+v", keyless)
	}
}

func TestBuilder_emptyBatch(t *testing.T) {
	var b Builder
	b.Add(5, 1000, []byte("v"))
	first := len(b.Buf)
	b.AddEmpty(1 << 40)
	b.Finish()
	if _, err := ParseBatch(b.Buf[:first]); err != nil {
		t.Errorf("the batch before it: %v", err)
	}
	var got head
	if _, err := binary.Decode(b.Buf[first:], binary.BigEndian, &got); err != nil {
		t.Fatal(err)
	}
	want := head{Offset: 1 << 40, Length: headBytes - leaderEpochAt, Leader: -1, Magic: 2, Checksum: got.Checksum, Base: -1, Max: -1, ID: -1, Epoch: -1, Sequence: -1}
	if err := checkFraming(b.Buf[first:]); err != nil || got != want {
		t.Errorf("got %+v, %v", got, err)
	}
}
