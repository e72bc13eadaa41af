package plan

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
func folderOf(text string) (list []Candidate) {
	for i, words := range strings.Split(text, "|") {
		c := Candidate{Path: fmt.Sprint(i + 1)}
		for word := range strings.FieldsSeq(words) {
			if reason, skipped := map[byte]string{'!': "it could not be saved", '-': DeletedMeanwhile, '_': ""}[word[1]]; skipped {
				c.skipped = append(c.skipped, archive.Skipped{VHost: "/", Name: word[:1], Reason: reason})
			} else {
				c.Streams = append(c.Streams, archive.Entry{VHost: "/", Name: word[:1], Incarnation: chunk.Incarnation(word[1]), Restored: len(word) > 2})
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
		for _, c := range ChoicesBeside(folderOf(row.folder), Selection{Names: strings.Fields(row.only)}) {
			got = append(got, c.Path)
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
		chosen := Selection{Names: []string{name}}
		if c := CandidateOf("", m, chosen); c.offers(chosen) != want {
			t.Errorf("--only %s: want %v", name, want)
		}
	}
}

func TestCandidate_countsTheStreamsThatItLacks(t *testing.T) {
	t.Parallel()
	list := folderOf("a1 b2 c3 | a1 d4")
	if all, one := list[0].Lacks(&list[1], Selection{}), list[0].Lacks(&list[1], Selection{Names: []string{"b"}}); all != 2 || one != 1 {
		t.Errorf("it lacks %d of all streams and %d of one, want 2 and 1", all, one)
	}
}

func TestSelection_MayLackStreams(t *testing.T) {
	for _, row := range []struct {
		name, backup, selected string
		chosen                 Selection
		stale, want            bool
	}{
		{name: "left out on purpose", backup: "a1 b_ c-"},
		{name: "a stream could not be saved", backup: "a1 b!", want: true},
		{name: "stale metadata", backup: "a1", stale: true, want: true},
		{name: "another virtual host is selected", backup: "a1 b!", chosen: Selection{VHost: "shop"}},
		{name: "another stream is selected", backup: "a1 b!", chosen: Selection{Names: []string{"a"}}, selected: "a"},
		{name: "an exchange is selected", backup: "a1 b!", chosen: Selection{Names: []string{"s"}}, selected: "a s=a", want: true},
	} {
		if got := row.chosen.MayLackStreams(folderOf(row.backup)[0].skipped, row.stale, fileOf(t, row.selected)); got != row.want {
			t.Errorf("%s: got %v", row.name, got)
		}
	}
}

func TestEarlierEntry(t *testing.T) {
	for folder, want := range map[string]int{"b2 a1 | a1": 1, "b1 | a1": 0, "a1 | a2": -1, "a1 | a2+": 0, "b1 | a2+": -1} {
		list := folderOf(folder)
		if got := EarlierEntry(list[1].Streams, &list[0].Streams[0]); got != want {
			t.Errorf("%s: got %d, want %d", folder, got, want)
		}
	}
}

func TestJudgeOlder(t *testing.T) {
	for _, row := range []struct {
		name        string
		found       uint64
		whole       bool
		offered     int
		offer, last bool
	}{
		{name: "the first partial one", found: 1, offer: true},
		{name: "a second partial one", found: 1, offered: 1},
		{name: "a whole one", found: 1, whole: true, offered: 1, offer: true, last: true},
		{name: "a whole one without the messages", whole: true, last: true},
		{name: "a damaged one"},
	} {
		if offer, last := JudgeOlder(row.found, row.whole, row.offered); offer != row.offer || last != row.last {
			t.Errorf("%s: offer %v, last %v", row.name, offer, last)
		}
	}
}
