package objects

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
)

// ChecksFolder holds the objects of Check while it runs.
const ChecksFolder = "checks"

// Check tries each kind of request on objects of its own, and returns the first thing that goes wrong.
func Check(ctx context.Context, s Store) (err error) {
	s = Within(s, ChecksFolder)
	name := rand.Text()
	data := []byte("millrace bucket check")
	keys := []string{name + "-1", name + "-10", name + "-2", name + "-a"}
	defer func() {
		if err != nil {
			for _, key := range keys {
				if s.Delete(ctx, key) != nil {
					return
				}
			}
		}
	}()
	for _, i := range []int{2, 0, 3} {
		if err := s.Put(ctx, keys[i], data); err != nil {
			return err
		}
	}
	if err := s.Copy(ctx, keys[0], keys[1]); err != nil {
		return err
	}
	if err := wantBytes(ctx, s, keys[1], 9, data[9:15]); err != nil {
		return err
	}
	if err := errors.Join(wantKeys(ctx, s, name, "", keys), wantKeys(ctx, s, name, name+"-11", keys[2:])); err != nil {
		return err
	}
	for _, key := range keys {
		if err := s.Delete(ctx, key); err != nil {
			return err
		}
	}
	if err := wantBytes(ctx, s, keys[0], 0, data); !errors.Is(err, ErrNotFound) {
		return errors.Join(errors.New("the store does not say that a deleted object is missing"), err)
	}
	return wantKeys(ctx, s, name, "", nil)
}

func wantBytes(ctx context.Context, s Store, key string, from int64, want []byte) error {
	body, err := s.Get(ctx, key, from, int64(len(want)))
	if err != nil {
		return err
	}
	defer body.Close()
	got, err := io.ReadAll(io.LimitReader(body, int64(len(want))+1))
	if err == nil && !bytes.Equal(got, want) {
		return fmt.Errorf("the store returns %q for the range that holds %q", got, want)
	}
	return err
}

func wantKeys(ctx context.Context, s Store, prefix, after string, want []string) error {
	var got []string
	for o, err := range s.List(ctx, prefix, after, 0) {
		if err != nil {
			return err
		}
		got = append(got, o.Key)
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("the store lists %q instead of %q; its lists must show every change at once", got, want)
	}
	return nil
}
