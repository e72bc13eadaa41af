package identity

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/raftstore"
)

const goldenGenerations = `{"own":{"disk":"a","number":100},"missed":120,"others":{"n2":{"disk":"b","number":7}}}` + "\n6a9f0af7\n"

func TestGenerations_surviveARestart(t *testing.T) {
	t.Parallel()
	dir, found := t.TempDir(), func() error { return nil }
	g := OpenGenerations(dir)
	g.Note("n2", Generation{"b", 7})
	g.Note("n2", Generation{"b", 6})
	g.Miss(120)
	if err := g.Advance("a", 100, 0, found); err == nil || g.Own("a").Number != 0 {
		t.Fatalf("a failed write gives %v and shows %v", err, g.Own("a"))
	}
	path := filepath.Join(dir, raftstore.Folder, generationFile)
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path+".tmp", []byte("left by a crash"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := g.Advance("a", 100, 0, found); err != nil {
		t.Fatal(err)
	}
	if text, _ := os.ReadFile(path); string(text) != goldenGenerations {
		t.Fatalf("the file is %q", text)
	}
	g = OpenGenerations(dir)
	if err := g.Advance("a", 5, g.Missed(), found); err != nil { // the clock has gone back
		t.Fatal(err)
	}
	g = OpenGenerations(dir)
	if g.Own("a").Number != 121 || g.Own("new").Number != 0 || g.Missed() != 0 || g.Of("n2").Number != 7 {
		t.Errorf("after a restart: %+v", g.known)
	}
}

// A wrong number could keep a healthy node from starting.
func TestGenerations_damageGivesNone(t *testing.T) {
	t.Parallel()
	whole := []byte(goldenGenerations)
	for i := range whole {
		flipped := slices.Clone(whole)
		flipped[i] ^= 1
		for _, bad := range [][]byte{flipped, whole[:i]} {
			if g := decodeGenerations(bad); !reflect.DeepEqual(g, generations{}) {
				t.Errorf("%q gives %+v", bad, g)
			}
		}
	}
}

func FuzzGenerations(f *testing.F) {
	f.Add([]byte(goldenGenerations))
	f.Fuzz(func(t *testing.T, text []byte) {
		for _, file := range [][]byte{text, slices.Concat(text, sumOf(text))} {
			once := decodeGenerations(file).encode()
			if twice := decodeGenerations(once).encode(); !slices.Equal(once, twice) {
				t.Errorf("%q becomes %q", once, twice)
			}
		}
	})
}
