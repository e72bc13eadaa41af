package backup

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
)

func viewAt(t *testing.T, version int) *catalog.State {
	view := catalog.New()
	for _, body := range []catalog.Body{&catalog.PutNode{ID: "n1", Disk: "disk", Version: catalog.ReleaseOf(version)}, &catalog.RaiseVersion{To: version}} {
		var result catalog.Result
		if view, result, _ = view.Do(catalog.Command{At: 1, Body: body}); result.Err() != nil {
			t.Fatal(result.Err())
		}
	}
	return view
}

func TestCheckChunks(t *testing.T) {
	plain := chunk.AppendSimple(nil, []byte("hi"))
	sound := packedtest.Entry(chunk.CompressionZstd, packedtest.Record{Value: make([]byte, 500), Millis: 1})
	damaged := append([]byte(nil), sound...)
	damaged[len(damaged)-1] ^= 1
	for name, c := range map[string]struct {
		entry   []byte
		version int
		want    error
	}{
		"plain":               {plain, catalog.Release09, nil},
		"packed":              {sound, catalog.Release010, nil},
		"packed, an old node": {sound, catalog.Release09, catalog.ErrOldMember},
		"damaged":             {damaged, catalog.Release010, catalog.ErrBadArgument},
	} {
		chunks := []archive.Chunk{{Content: packedtest.Content(0, 1, plain)}, {Content: packedtest.Content(1, 1, c.entry)}}
		if err := CheckChunks(viewAt(t, c.version), chunks); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestRefusePacked_fitsTheStatusOfAStandby(t *testing.T) {
	const shown = 200
	if message := refusePacked().Body.(admin.Failure).Message; len(message) > shown {
		t.Errorf("a standby cuts %q", message)
	}
}
