package offline

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/millrace/millrace/segstore/vfs"
)

// Random operations give the same results on an overlay as on a real directory, and leave its base unchanged.
func TestOverlay_actsLikeACopy(t *testing.T) {
	t.Parallel()
	const content = "the content of the file in the base"
	for seed := range uint64(30) {
		base, copied := t.TempDir(), t.TempDir()
		if err := errors.Join(os.WriteFile(base+"/a", []byte(content), 0o600), os.CopyFS(copied, os.DirFS(base))); err != nil {
			t.Fatal(err)
		}
		if got, want := exercise(Overlay(vfs.OS{}, base), "", seed), exercise(vfs.OS{}, copied, seed); got != want {
			t.Fatalf("seed %d:\n%s\nwant:\n%s", seed, got, want)
		}
		entries, _ := os.ReadDir(base)
		if kept, _ := os.ReadFile(base + "/a"); string(kept) != content || len(entries) != 1 {
			t.Fatalf("seed %d: the base has %v and %q", seed, entries, kept)
		}
	}
}

// exercise returns a transcript of random operations.
func exercise(fsys vfs.FS, root string, seed uint64) string {
	var transcript bytes.Buffer
	random, names := rand.New(rand.NewPCG(seed, 0)), []string{root + "/a", root + "/d/e/b"}
	flags := []int{0, 0, 0, 0, os.O_CREATE, os.O_CREATE | os.O_EXCL, os.O_TRUNC}
	for step := range 60 {
		i := random.IntN(2)
		var err error
		switch random.IntN(15) {
		case 0:
			err = fsys.MkdirAll(root+"/d/e", 0o700)
		case 1:
			err = fsys.Rename(names[i], names[1-i])
		case 2:
			err = fsys.Remove(names[i])
		}
		f, errOpen := fsys.OpenFile(names[i], os.O_RDWR|flags[random.IntN(len(flags))], 0o600)
		entries, _ := fsys.List(root + "/")
		fmt.Fprintln(&transcript, err == nil, errOpen == nil, len(entries))
		if errOpen != nil {
			continue
		}
		if at := random.Int64N(40); step%4 == 0 {
			err = f.Truncate(at)
		} else {
			_, err = f.WriteAt(bytes.Repeat([]byte{byte(step)}, 1+random.IntN(9)), at)
		}
		b := make([]byte, 30)
		n, errRead := f.ReadAt(b, random.Int64N(20))
		fmt.Fprintln(&transcript, b[:n], err, errRead, f.Close())
	}
	return transcript.String()
}
