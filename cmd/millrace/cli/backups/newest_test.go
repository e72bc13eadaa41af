package backups

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// folderOf reads backups between bars, the oldest first. "a1" is the stream a with the incarnation 1, and
// "a1+" a restored one. "a!" could not be saved, "a-" was deleted meanwhile, and --skip-stream has named "a_".
func folderOf(text string) (list []candidate) {
	for i, words := range strings.Split(text, "|") {
		c := candidate{path: fmt.Sprint(i + 1)}
		for word := range strings.FieldsSeq(words) {
			if reason, skipped := map[byte]string{'!': "it could not be saved", '-': deletedMeanwhile, '_': ""}[word[1]]; skipped {
				c.skipped = append(c.skipped, archive.Skipped{VHost: "/", Name: word[:1], Reason: reason})
			} else {
				c.streams = append(c.streams, archive.Entry{VHost: "/", Name: word[:1], Incarnation: chunk.Incarnation(word[1]), Restored: len(word) > 2})
			}
		}
		list = append(list, c)
	}
	slices.Reverse(list)
	return list
}

func TestChoicesBeside(t *testing.T) {
	t.Parallel()
	for _, row := range []struct{ name, folder, only, want string }{
		{"one cluster", "| a1 | a1 b2 | b2 c3 | c3", "", "[]"},
		{"an emptied cluster", "a1 | a1 | |", "", "[2]"},
		{"applications have created their streams again", "a1 b2 | a3 b4 | a3 b4", "", "[1]"},
		{"a finished restore", "a1 b2 | | a3 | a4+ b5+ | a4+", "", "[]"},
		{"a restore of a part", "a1 b2 | a3+", "", "[1]"},
		{"the older backup has no selected stream", "a1 | b2", "b", "[]"},
		{"it has one", "a1 b2 | b3", "b", "[1]"},
		{"a second disaster", "a1 | a2+ |", "", "[2]"},
		{"two clusters in turn", "a1 | b2 | a1 | b2", "", "[3]"},
		{"a stream could not be saved", "a1 b2 | a1 b2 | a1 b! | a1 b!", "", "[2]"},
		{"that stream is chosen", "a1 b2 | a1 b!", "b", "[1]"},
		{"another stream is chosen", "a1 b2 | a1 b!", "a", "[]"},
		{"no backup has it", "a1 | a1 b!", "", "[]"},
		{"streams are left out on purpose", "a1 b2 c3 | a1 b_ c-", "", "[]"},
	} {
		var got []string
		for _, c := range choicesBeside(folderOf(row.folder), selection{names: strings.Fields(row.only)}) {
			got = append(got, c.path)
		}
		if fmt.Sprint(got) != row.want {
			t.Errorf("%s: %v, want %s", row.name, got, row.want)
		}
	}
}

func TestCandidate_findsASelectedSuperStream(t *testing.T) {
	t.Parallel()
	m := &archive.Manifest{Definitions: []byte(`{"exchanges": [{"vhost": "/", "name": "sales", "type": "direct"}]}`)}
	for name, want := range map[string]bool{"sales": true, "orders": false} {
		chosen := selection{names: []string{name}}
		if c := candidateOf("", m, chosen); c.offers(chosen) != want {
			t.Errorf("--only %s: want %v", name, want)
		}
	}
}

func TestCandidate_countsTheStreamsThatItLacks(t *testing.T) {
	t.Parallel()
	list := folderOf("a1 b2 c3 | a1 d4")
	if all, one := list[0].lacks(&list[1], selection{}), list[0].lacks(&list[1], selection{names: []string{"b"}}); all != 2 || one != 1 {
		t.Errorf("it lacks %d of all streams and %d of one, want 2 and 1", all, one)
	}
}
