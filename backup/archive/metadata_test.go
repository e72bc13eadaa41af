package archive

import (
	"bytes"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// withMetadata is the sample with three commits that have metadata, and one that has none.
func withMetadata() *Batch {
	b := sample()
	b.Offsets = []Offset{
		{ConsumerName: "slow", Offset: 100, Metadata: "done: 102"}, {ConsumerName: "plain", Offset: 101}, {ConsumerName: "fast\xff", Offset: 105, Metadata: "\x00\xff"},
		{ConsumerName: "new", Offset: tracking.AtStart, Metadata: "done: 1"},
	}
	return b
}

// onlyPayload returns the payload of a batch's only record.
func onlyPayload(b *Batch) []byte {
	body := b.Encode()
	return body[len(magic)+4+recordHeadBytes : len(body)-crcBytes]
}

// decodeRecord reads one record with a good checksum.
func decodeRecord(kind byte, payload []byte) (*Batch, error) {
	var body bytes.Buffer
	newEncoder(&body, Version4).record(kind, payload, nil)
	return DecodeBatch(body.Bytes())
}

func wantGolden(t *testing.T, path string, written []byte) (golden []byte) {
	t.Helper()
	if *rewrite {
		must(t, os.WriteFile(path, written, 0o644))
	}
	golden, err := os.ReadFile(path)
	if !bytes.Equal(golden, written) {
		t.Fatalf("%s differs from what is written now (%v)", path, err)
	}
	return golden
}

func TestGolden_version4(t *testing.T) {
	var file bytes.Buffer
	complete(t, NewWriter(&file, Version4, 0xabc, 100), withMetadata())
	got, err := Scan(bytes.NewReader(wantGolden(t, "testdata/v4.stream", file.Bytes())), Forever, nil)
	must(t, err)
	if !slices.Equal(got.Offsets, withMetadata().Offsets) {
		t.Errorf("read %+v", got.Offsets)
	}
}

func TestVersion_is4OnlyWithMetadata(t *testing.T) {
	for o, want := range map[Offset]Version{
		{ConsumerName: "c", Offset: 7}:                               Version1,
		{ConsumerName: "c", Offset: tracking.AtStart}:                Version3,
		{ConsumerName: "c", Offset: 7, Metadata: "m"}:                Version4,
		{ConsumerName: "c", Offset: tracking.AtStart, Metadata: "m"}: Version4,
	} {
		offsets := []Offset{o, {ConsumerName: "other", Offset: 1}}
		file := (&Contents{Offsets: offsets}).Version()
		body := Version(be.Uint32((&Batch{Offsets: offsets}).Encode()[len(magic):]))
		if file != want || body != want {
			t.Errorf("%+v: the file has version %d and the batch %d, want %d", o, file, body, want)
		}
	}
}

func TestMetadata_malformedIsRefused(t *testing.T) {
	const offset = "\x00\x00\x00\x00\x00\x00\x00\x07"
	longest := strings.Repeat("m", 4096)
	got, err := decodeRecord(kindCommit, []byte(offset+"\x01c\x10\x00"+longest))
	if err != nil || !reflect.DeepEqual(got.Offsets, []Offset{{ConsumerName: "c", Offset: 7, Metadata: longest}}) {
		t.Fatalf("the longest metadata is not read: %v", err)
	}
	for name, payload := range map[string]string{
		"no name":         offset + "\x00\x00\x01m",
		"no length":       offset + "\x01c",
		"empty":           offset + "\x01c\x00\x00",
		"too long":        offset + "\x01c\x10\x01m" + longest,
		"truncated":       offset + "\x01c\x00\x02m",
		"a trailing byte": offset + "\x01c\x00\x01mm",
	} {
		if _, err := decodeRecord(kindCommit, []byte(payload)); err == nil || !strings.Contains(err.Error(), "malformed") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestScan_untilDropsTheMetadataOfRewoundOffsets(t *testing.T) {
	var file bytes.Buffer
	complete(t, NewWriter(&file, Version4, 1, 100), withMetadata())
	got, err := Scan(&file, 29, nil)
	must(t, err)
	want := withMetadata().Offsets
	want[2] = Offset{ConsumerName: "fast\xff", Offset: 101}
	if !slices.Equal(got.Offsets, want) {
		t.Errorf("got %+v", got.Offsets)
	}
}

func TestLower_keepsOnlyMetadataOfTheEarlierTime(t *testing.T) {
	type commit struct {
		offset   chunk.Offset
		metadata string
	}
	const start = tracking.AtStart
	for name, c := range map[string]struct {
		earlier, newest, want commit
		first                 chunk.Offset
	}{
		"idle":                       {commit{5, "old"}, commit{5, "old"}, commit{5, "old"}, 0},
		"idle before the first":      {commit{5, "old"}, commit{5, "old"}, commit{5, "old"}, 7},
		"advanced":                   {commit{5, "old"}, commit{9, "new"}, commit{5, "old"}, 0},
		"advanced from none":         {commit{5, ""}, commit{9, "new"}, commit{5, ""}, 0},
		"advanced from the start":    {commit{start, "old"}, commit{9, "new"}, commit{start, "old"}, 0},
		"held at the first message":  {commit{5, "old"}, commit{9, "new"}, commit{6, ""}, 7},
		"only the metadata is newer": {commit{5, "old"}, commit{5, "new"}, commit{5, "old"}, 0},
		"cleared":                    {commit{5, "old"}, commit{5, ""}, commit{5, ""}, 0},
		"rewound":                    {commit{5, "old"}, commit{2, "new"}, commit{2, ""}, 0},
	} {
		got := Lower([]Offset{{ConsumerName: "c", Offset: c.newest.offset, Metadata: c.newest.metadata}}, []Offset{{ConsumerName: "c", Offset: c.earlier.offset, Metadata: c.earlier.metadata}}, c.first)
		if got[0] != (Offset{ConsumerName: "c", Offset: c.want.offset, Metadata: c.want.metadata}) {
			t.Errorf("%s: got %+v, want %+v", name, got[0], c.want)
		}
	}
	for _, o := range Lower([]Offset{{ConsumerName: "a", Offset: 9, Metadata: "new"}, {ConsumerName: "b", Offset: start, Metadata: "new"}}, nil, 0) {
		if o != (Offset{ConsumerName: o.ConsumerName, Offset: start}) {
			t.Errorf("a new consumer has %+v", o)
		}
	}
}

func TestRewindPoint_dropsTheMetadataOfItsEntries(t *testing.T) {
	c := RewindPoint{tracking.Digest("moved"): 3, tracking.Digest("stuck"): 5}
	got := c.Rewind([]Offset{
		{ConsumerName: "moved", Offset: 5, Metadata: "m"}, {ConsumerName: "stuck", Offset: 5, Metadata: "m"}, {ConsumerName: "idle", Offset: 5, Metadata: "m"},
	}, 0)
	if want := []Offset{
		{ConsumerName: "moved", Offset: 3}, {ConsumerName: "stuck", Offset: 5}, {ConsumerName: "idle", Offset: 5, Metadata: "m"},
	}; !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}
