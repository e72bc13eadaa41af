package objects

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
)

// proofBytes at an object's end are read back. They include the checksum with which each of our files ends.
const proofBytes = 64

// Proving wraps a store, and reads the end of each uploaded object back before Put succeeds. S3 acknowledges an
// upload with an empty answer, which a gateway can send without having passed the upload on. The ETag is no
// proof, because with encryption and on some stores it is not the MD5.
func Proving(s Store) Store { return proving{s} }

type proving struct{ Store }

func (p proving) Put(ctx context.Context, key string, data []byte) error {
	if err := p.Store.Put(ctx, key, data); err != nil {
		return err
	}
	from := max(len(data)-proofBytes, 0)
	err := p.wantEnd(ctx, key, int64(from), data[from:])
	if err == nil || errors.Is(err, ErrArchived) { // the store has the object, and has checked its Content-MD5
		return nil
	}
	// The cause is not wrapped, because callers take ErrNotFound for the store's last word.
	return fmt.Errorf("put %q: the upload was acknowledged, but can't be read back: %s", key, err.Error())
}

func (p proving) wantEnd(ctx context.Context, key string, from int64, want []byte) error {
	body, err := p.Get(ctx, key, from, ToEnd)
	if err != nil {
		return err
	}
	defer body.Close()
	got, err := io.ReadAll(io.LimitReader(body, proofBytes+1))
	if err == nil && !bytes.Equal(got, want) {
		return errors.New("the store sends other bytes")
	}
	return err
}
