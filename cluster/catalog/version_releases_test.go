package catalog

import (
	"bytes"
	"encoding/json"
	"flag"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// testdata has a folder for each release, 0.1 and so on, with what its nodes know:
// all commands and fields (fields.txt), and logs of commands with the state that
// they led to. The files are written when the release is made, and never changed.
var newRelease = flag.String("release", "", "keep what this program knows as that of a release, such as 0.2")

func TestReleases_keepANewOne(t *testing.T) {
	if *newRelease == "" {
		t.Skip("no release is made")
	}
	files := map[string][]byte{}
	for path := range fieldsByPath(t) {
		files["fields.txt"] = append(files["fields.txt"], path+"\n"...)
	}
	lines := strings.SplitAfter(string(files["fields.txt"]), "\n")
	slices.Sort(lines)
	files["fields.txt"] = []byte(strings.Join(lines, ""))

	g := &generator{Rand: rand.New(rand.NewPCG(1, 0))}
	random := [][]byte{Command{Body: &RaiseVersion{To: Version}}.Encode()}
	s, _, _ := apply(t, New(), random[0])
	for range 600 {
		c := g.command(s)
		random = append(random, c)
		s, _, _ = apply(t, s, c)
	}
	files["random.jsonl"] = append(bytes.Join(random, []byte("\n")), '\n')
	files["random.json"] = append(s.Encode(), '\n')
	files["story.jsonl"] = read(t, "commands.jsonl")
	files["story.json"] = read(t, "snapshot.json")
	folder := filepath.Join("testdata", *newRelease)
	if err := os.Mkdir(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := os.WriteFile(filepath.Join(folder, name), files[name], 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// releasesKept are the folders of releases.
func releasesKept(t *testing.T) (names []string) {
	t.Helper()
	folders, err := filepath.Glob("testdata/[0-9]*.[0-9]*")
	if err != nil || len(folders) == 0 {
		t.Fatalf("no release: %v", err)
	}
	for _, f := range folders {
		names = append(names, filepath.Base(f))
	}
	return names
}

func read(t *testing.T, path ...string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", filepath.Join(path...)))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Nodes stop at a command or a field that their release does not know. Whatever is
// added must therefore say since which version it is there.
func TestReleases_newFieldsAreMarked(t *testing.T) {
	fields := fieldsByPath(t)
	for _, release := range releasesKept(t) {
		version := KnownBy(release + ".0")
		known := map[string]bool{}
		for _, path := range strings.Fields(string(read(t, release, "fields.txt"))) {
			known[path] = true
			if _, there := fields[path]; !there {
				t.Errorf("%s is gone, so what release %s wrote can't be read", path, release)
			}
		}
		for path, since := range fields {
			switch {
			case !known[path] && since <= version:
				t.Errorf(`release %s does not know %s: give the field the tag since:"%d", or the command that version by enterSince; `+
					"doc.go tells more", release, path, version+1)
			case known[path] && since > version:
				t.Errorf("release %s knows %s: it did not come with version %d", release, path, since)
			}
		}
	}
}

// fieldsByPath are all kinds of commands, all fields in them and in snapshots, with
// the version that each came with.
func fieldsByPath(t *testing.T) map[string]int {
	t.Helper()
	all := map[string]int{}
	var walk func(in reflect.Type, path string, version int)
	walk = func(in reflect.Type, path string, version int) {
		switch in.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array:
			walk(in.Elem(), path, version)
		case reflect.Map, reflect.Interface:
			if !in.ConvertibleTo(reflect.TypeFor[map[string][]int32]()) { // that one can't have fields
				t.Errorf("%s is a %s, in which new fields are not found; take a list", path, in.Kind())
			}
		case reflect.Struct:
			for i := range in.NumField() {
				f := in.Field(i)
				name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
				came := max(version, taggedVersion(f))
				switch {
				case f.Anonymous && name == "":
					walk(f.Type, path, came)
					continue
				case !f.IsExported() || name == "-":
					continue
				case name == "":
					name = f.Name
				}
				if taggedVersion(f) > 0 && !strings.Contains(options, "omit") {
					t.Errorf("%s.%s is written for older nodes too: add omitempty or omitzero", path, name)
				}
				all[path+"."+name] = came
				walk(f.Type, path+"."+name, came)
			}
		}
	}
	for kind, body := range bodies {
		all[kind] = body.since
		walk(reflect.TypeOf(body.empty()), kind, body.since)
	}
	all["snapshot"] = 1
	walk(reflect.TypeFor[snapshot](), "snapshot", 1)
	return all
}

// What nodes of a release propose means the same to this program: both apply the
// same log and must come to the same state.
func TestReleases_commandsMeanTheSame(t *testing.T) {
	for _, release := range releasesKept(t) {
		for _, name := range []string{"story", "random"} {
			s := New()
			for line := range bytes.Lines(read(t, release, name+".jsonl")) {
				s, _, _ = apply(t, s, line)
				checkState(t, s)
			}
			then := read(t, release, name+".json")
			if got, want := meaning(t, s.Encode()), meaning(t, then); !bytes.Equal(got, want) {
				t.Errorf("the %s of release %s leads to\n%s\nand led to\n%s", name, release, got, want)
			}
			restored, err := Restore(then)
			if err != nil {
				t.Fatalf("the snapshot %s of release %s: %v", name, release, err)
			}
			if !bytes.Equal(meaning(t, restored.Encode()), meaning(t, then)) {
				t.Errorf("the snapshot %s of release %s is written back as\n%s", name, release, restored.Encode())
			}
		}
	}
}

// meaning is a snapshot without the texts of refusals, which are for people.
func meaning(t *testing.T, snapshot []byte) []byte {
	t.Helper()
	var s map[string]any
	if err := json.Unmarshal(snapshot, &s); err != nil {
		t.Fatal(err)
	}
	for _, r := range s["requests"].([]any) {
		for _, o := range r.(map[string]any)["result"].(map[string]any)["outcomes"].([]any) {
			if refusal, ok := o.(map[string]any)["refusal"].(map[string]any); ok {
				delete(refusal, "text")
			}
		}
	}
	b, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
