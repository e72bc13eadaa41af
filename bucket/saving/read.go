package saving

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/segstore/chunk"
)

// The functions of this file only read. folder is a cluster's folder: objects.Within(store, cluster).

// ErrDamaged means that the store has sent a whole object, and that the object is corrupt.
var ErrDamaged = errors.New("the object is damaged")

func list(ctx context.Context, folder objects.Store, into *layout.Inventory, prefix, after string) error {
	for o, err := range folder.List(ctx, prefix, after, 0) {
		if err != nil {
			return err
		}
		into.Add(o.Key, o.Size)
	}
	return nil
}

// List lists a whole folder.
func List(ctx context.Context, folder objects.Store) (*layout.Inventory, error) {
	v := new(layout.Inventory)
	return v, list(ctx, folder, v, "", "")
}

// ListStream lists the objects of one stream.
func ListStream(ctx context.Context, folder objects.Store, stream chunk.Incarnation) (*layout.Inventory, error) {
	v := new(layout.Inventory)
	if err := list(ctx, folder, v, layout.RestorePointsOf(stream), ""); err != nil {
		return nil, err
	}
	return v, list(ctx, folder, v, layout.PartsOf(stream), "")
}

// ReadPart checks a whole part against its key. visit may be nil, and gets the chunks before the check has
// ended. Errors: ErrDamaged, objects.ErrNotFound, those of the store and of visit.
func ReadPart(ctx context.Context, folder objects.Store, p layout.Part, visit func(*archive.Chunk) error) (*archive.Contents, error) {
	return readStream(ctx, folder, p.Key(), p.Seal, p.Range(), visit)
}

// ReadRestorePoint is ReadPart for a restore point.
func ReadRestorePoint(ctx context.Context, folder objects.Store, c layout.RestorePoint, visit func(*archive.Chunk) error) (*archive.Contents, error) {
	return readStream(ctx, folder, c.Key(), c.Seal, layout.Range{First: c.From, Next: c.Next}, visit)
}

func readStream(ctx context.Context, folder objects.Store, key string, seal layout.Seal, holds layout.Range, visit func(*archive.Chunk) error) (*archive.Contents, error) {
	body, err := folder.Get(ctx, key, 0, objects.ToEnd)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	tail := &tailReader{Reader: body}
	contents, err := archive.Scan(tail, archive.Forever, visit)
	if err == nil && (contents.Checksum != seal.Checksum || contents.First != holds.First || contents.Next != holds.Next) {
		return nil, fmt.Errorf("%w: %s has the content of another key", ErrDamaged, key)
	}
	return contents, tail.explain(key, err)
}

// ReadManifest checks a manifest against its key. Its errors are those of ReadPart.
func ReadManifest(ctx context.Context, folder objects.Store, m layout.Manifest) (*archive.Manifest, error) {
	body, err := folder.Get(ctx, m.Key(), 0, objects.ToEnd)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	tail := &tailReader{Reader: body}
	manifest, err := archive.ReadManifest(tail)
	if err == nil && tail.last != m.Checksum {
		return nil, fmt.Errorf("%w: %s has the content of another key", ErrDamaged, m.Key())
	}
	return manifest, tail.explain(m.Key(), err)
}

// tailReader remembers the last four bytes, which are a file's checksum, and the store's error.
type tailReader struct {
	io.Reader
	last uint32
	err  error
}

func (t *tailReader) Read(p []byte) (int, error) {
	n, err := t.Reader.Read(p)
	for _, b := range p[max(0, n-4):n] {
		t.last = t.last<<8 | uint32(b)
	}
	if err != nil && err != io.EOF {
		t.err = err
	}
	return n, err
}

// explain classifies the error of a read. It never reports a failed request as corruption.
func (t *tailReader) explain(key string, err error) error {
	if _, bad := errors.AsType[*archive.FormatError](err); !bad {
		return err
	}
	if t.err != nil {
		return t.err
	}
	return fmt.Errorf("%w: %s: %w", ErrDamaged, key, err)
}

// ReadObject checks the part, restore point or manifest that a key names.
func ReadObject(ctx context.Context, folder objects.Store, key string) (err error) {
	if p, is := layout.ParsePart(key); is {
		if _, err = ReadPart(ctx, folder, p, nil); err != nil {
			err = fmt.Errorf("%s: %w", p.Range(), err)
		}
	} else if c, is := layout.ParseRestorePoint(key); is {
		_, err = ReadRestorePoint(ctx, folder, c, nil)
	} else if m, is := layout.ParseManifest(key); is {
		_, err = ReadManifest(ctx, folder, m)
	}
	return err
}

// withheld reports whether the store has answered without the object. That says nothing about its bytes.
func withheld(err error) bool {
	return errors.Is(err, objects.ErrNotFound) || errors.Is(err, objects.ErrArchived)
}

// isGone reports whether a request has failed because its object no longer exists. A broken gateway
// also answers "not found", so a list must agree.
func isGone(ctx context.Context, folder objects.Store, key string, err error) bool {
	if !errors.Is(err, objects.ErrNotFound) {
		return false
	}
	for range folder.List(ctx, key, "", 1) {
		return false
	}
	return true
}
