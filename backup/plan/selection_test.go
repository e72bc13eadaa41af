package plan

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
)

// fileOf reads words. "a" is a stream of the default virtual host, "shop:a" one of another, and "s=a,b" a super
// stream with two partitions, which must be listed too.
func fileOf(t *testing.T, text string) *definitions.File {
	t.Helper()
	var queues, exchanges, bindings []string
	for word := range strings.FieldsSeq(text) {
		vhost := "/"
		if other, rest, ok := strings.Cut(word, ":"); ok {
			vhost = other
			word = rest
		}
		name, partitions, isSuper := strings.Cut(word, "=")
		if !isSuper {
			queues = append(queues, fmt.Sprintf(`{"vhost": %q, "name": %q, "type": "stream"}`, vhost, name))
			continue
		}
		exchanges = append(exchanges, fmt.Sprintf(`{"vhost": %q, "name": %q, "type": "direct", "arguments": {"x-super-stream": true}}`, vhost, name))
		for p := range strings.SplitSeq(partitions, ",") {
			bindings = append(bindings, fmt.Sprintf(`{"vhost": %q, "source": %q, "destination": %q, "destination_type": "queue", "routing_key": %[3]q}`, vhost, name, p))
		}
	}
	return parse(t, fmt.Sprintf(`{"vhosts": [{"name": "/"}, {"name": "shop"}], "queues": [%s], "exchanges": [%s], "bindings": [%s]}`,
		strings.Join(queues, ","), strings.Join(exchanges, ","), strings.Join(bindings, ",")))
}

func parse(t *testing.T, text string) *definitions.File {
	t.Helper()
	f, err := definitions.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestSelection_Apply(t *testing.T) {
	for _, row := range []struct {
		name   string
		chosen Selection
		want   string
		err    error
	}{
		{name: "everything", want: "[a>a b>b c>c shop/a>shop/a] 1 supers, users [ada eve]"},
		{name: "a virtual host", chosen: Selection{VHost: "shop"}, want: "[shop/a>shop/a] 0 supers, users [eve]"},
		{name: "a stream", chosen: Selection{Names: []string{"a"}}, want: "[a>a] 0 supers, users []"},
		{name: "a partition", chosen: Selection{Names: []string{"b"}}, want: "[b>b] 0 supers, users []"},
		{name: "a super stream", chosen: Selection{Names: []string{"s"}}, want: "[b>b c>c] 1 supers, users []"},
		{name: "another name", chosen: Selection{VHost: "shop", Names: []string{"a"}, As: "z"}, want: "[shop/a>shop/z] 0 supers, users []"},
		{name: "another virtual host", chosen: Selection{VHost: "/", IntoVHost: "x"}, want: "[a>x/a b>x/b c>x/c] 1 supers, users [ada]"},
		{name: "an unknown stream", chosen: Selection{Names: []string{"a", "z"}}, err: ErrNotInBackup},
		{name: "an unknown virtual host", chosen: Selection{VHost: "z"}, err: ErrNotInBackup},
		{name: "one name for two streams", chosen: Selection{Names: []string{"a", "b"}, As: "z"}, err: ErrAsSeveral},
		{name: "one name for a super stream", chosen: Selection{Names: []string{"s"}, As: "z"}, err: ErrAsSeveral},
		{name: "one virtual host for all", chosen: Selection{IntoVHost: "x"}, err: ErrIntoAll},
	} {
		f := fileOf(t, "a b c s=b,c shop:a")
		f.Users = []definitions.User{{Name: "ada"}, {Name: "eve"}}
		f.Permissions = []admin.Permission{{VHost: "/", User: "ada"}, {VHost: "shop", User: "eve"}}
		targets, err := row.chosen.Apply(f)
		var moves, users []string
		for from, to := range targets {
			moves = append(moves, from.ShortName()+">"+to.ShortName())
		}
		slices.Sort(moves)
		for _, u := range f.Users {
			users = append(users, u.Name)
		}
		got := fmt.Sprintf("%v %d supers, users %v", moves, len(PartitionsOf(f)), users)
		if !errors.Is(err, row.err) || err == nil && got != row.want {
			t.Errorf("%s: got %s, %v", row.name, got, err)
		}
	}
}

func TestKey_IsCalled(t *testing.T) {
	for _, row := range []struct {
		key  Key
		word string
		want bool
	}{
		{Key{"/", "a"}, "a", true},
		{Key{"/", "a"}, "%2F/a", true},
		{Key{"shop", "a"}, "shop/a", true},
		{Key{"shop", "a"}, "a", false},
		{Key{"/", "shop/a"}, "shop/a", false},
	} {
		if got := row.key.IsCalled(row.word); got != row.want {
			t.Errorf("%v is called %s: got %v", row.key, row.word, got)
		}
	}
}

func TestSkippedNames(t *testing.T) {
	all := &backup.Catalog{Definitions: fileOf(t, "s=a,b both=c shop:s=d"), Streams: []backup.Stream{{VHost: "/", Name: "both"}}}
	for names, want := range map[string]string{"z a z": "[a z]", "s a": "[a b]", "shop/s": "[shop/d]", "both": "[both]"} {
		if got := SkippedNames(all, strings.Fields(names)); fmt.Sprint(got) != want {
			t.Errorf("%s: got %v, want %s", names, got, want)
		}
	}
}

func TestSelection_Apply_movesAllDefinitionsWithTheirStreams(t *testing.T) {
	f := fileOf(t, "shop:a shop:s=a")
	f.Permissions = []admin.Permission{{VHost: "shop", User: "eve"}}
	if _, err := (Selection{VHost: "shop", IntoVHost: "x"}).Apply(f); err != nil {
		t.Fatal(err)
	}
	if f.VHosts[0].Name != "x" || f.Permissions[0].VHost != "x" || len(PartitionsOf(f)[Key{"x", "s"}]) != 1 {
		t.Errorf("got %+v", f)
	}
}
