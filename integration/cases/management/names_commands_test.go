//go:build cases

package management

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// commands lists those of the command line as its manual pages are called, with a dash
// between words. What only has subcommands is left out.
func commands(t *testing.T, w *rig.World) []string {
	t.Helper()
	dir := t.TempDir()
	if code, out := w.Run("", "generate", "man", dir); code != 0 {
		t.Fatal(out)
	}
	pages, err := filepath.Glob(filepath.Join(dir, "millrace-*.1"))
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, page := range pages {
		name := strings.TrimSuffix(page, ".1")
		if slices.ContainsFunc(pages, func(other string) bool { return strings.HasPrefix(other, name+"-") }) {
			continue
		}
		list = append(list, strings.TrimPrefix(filepath.Base(name), "millrace-"))
	}
	if len(list) < 50 {
		t.Fatalf("only %d commands have a manual page", len(list))
	}
	return list
}

// nameless are the commands that take no name of anything in a node. Some take the names of files,
// hosts or a benchmark's own streams.
var nameless = strings.Fields(`
	backup bench-consume bench-disk bench-e2e bench-produce bench-report bench-tracking
	bucket-check bucket-list bucket-off bucket-resume bucket-status
	cert-check cert-client cert-init-ca cert-issue cert-server cert-show
	check-advertised check-cluster check-disk check-ready check-tls
	cluster-info cluster-join cluster-leader cluster-members cluster-recover
	config-show config-validate dev diagnose generate-completion generate-config generate-grafana generate-man generate-prometheus-rules generate-systemd
	mirror-list
	profile-add profile-list profile-remove profile-use
	replica-balance server status user-limit-list user-list version vhost-limit-list vhost-list`)

type namedCommand struct {
	line    string
	changes []string
}

// namedCommands lists every other command, with the word NAME wherever it takes a name. changes
// holds the keys that must change then. A line that creates something comes before the lines that
// need it.
var namedCommands = []namedCommand{
	{"vhost add -- NAME", []string{rig.EntryKey("vhost", "NAME"), rig.EntryKey("permission", "NAME", "guest")}},
	{"user add --no-password -- NAME", []string{rig.EntryKey("user", "NAME")}},
	{"permission set --read x -- NAME shop", []string{rig.EntryKey("permission", "shop", "NAME")}},
	{"permission set --read x -- bob NAME", []string{rig.EntryKey("permission", "NAME", "bob")}},
	{"super create --vhost shop --partitions 1 -- NAME", []string{rig.EntryKey("super", "shop", "NAME"), rig.EntryKey("stream", "shop", "NAME-0")}},
	{"super list --vhost=NAME", nil},
	{"exchange list --vhost=NAME", nil},
	{"exchange bindings --vhost shop -- NAME", nil},
	{"super describe --vhost shop -- NAME", nil},
	{"super route --vhost shop -- NAME NAME", nil},
	{"super grow --vhost shop --partitions 2 --dry-run -- NAME", nil},
	{"stream grow --vhost shop --partitions 2 --dry-run -- NAME", nil},
	{"super delete --vhost shop --yes -- NAME", []string{rig.EntryKey("super", "shop", "NAME"), rig.EntryKey("stream", "shop", "NAME-0")}},
	{"super undelete --vhost shop -- NAME", []string{rig.EntryKey("super", "shop", "NAME"), rig.EntryKey("stream", "shop", "NAME-0")}},
	{"super purge --vhost shop --yes -- NAME", nil},
	{"super delete --vhost shop --yes --now -- NAME", []string{rig.EntryKey("super", "shop", "NAME"), rig.EntryKey("stream", "shop", "NAME-0")}},
	{"stream create --vhost shop -- NAME", []string{rig.EntryKey("stream", "shop", "NAME")}},
	{"stream create --vhost=NAME theirs", []string{rig.EntryKey("stream", "NAME", "theirs")}},
	{"publish --vhost shop -- NAME", []string{rig.EntryKey("stream", "shop", "NAME")}},
	{"publish --vhost=NAME theirs", []string{rig.EntryKey("stream", "NAME", "theirs")}},
	{"publish --vhost shop --name=NAME orders", []string{rig.EntryKey("writer", "shop", "orders", "NAME"), rig.EntryKey("stream", "shop", "orders")}},
	{"consume --vhost shop --offset first --count 1 -- NAME", nil},
	{"consume --vhost=NAME --offset first --count 1 theirs", nil},
	{"consume --vhost shop --offset first --count 2 --name=NAME orders", []string{rig.EntryKey("offset", "shop", "orders", "NAME")}},
	{"import definitions FILE", []string{rig.EntryKey("permission", "shop", "NAME")}},
	{"import definitions --into-vhost=NAME FILE", nil},
	{"permission set --read x -- NAME shop", []string{rig.EntryKey("permission", "shop", "NAME")}},
	{"user import FILE", []string{rig.EntryKey("permission", "shop", "NAME")}},

	{"user tags -- NAME management", []string{rig.EntryKey("user", "NAME")}},
	{"user limit set --max-connections 9 -- NAME", []string{rig.EntryKey("user", "NAME")}},
	{"user limit clear -- NAME", []string{rig.EntryKey("user", "NAME")}},
	{"vhost limit set --max-connections 9 -- NAME", []string{rig.EntryKey("vhost", "NAME")}},
	{"vhost limit clear -- NAME", []string{rig.EntryKey("vhost", "NAME")}},
	{"vhost protect -- NAME", nil},
	{"vhost unprotect -- NAME", nil},
	{"policy set --vhost shop --max-age 1d -- NAME ^none$", nil},
	{"policy list --vhost=NAME", nil},
	{"policy delete --vhost shop -- NAME", nil},
	{"user passwd -- NAME", []string{rig.EntryKey("user", "NAME")}},
	{"user reset --data-dir DATA -- NAME", nil}, // the user has a password already
	{"stream retention --vhost shop --set max-age=3d -- NAME", []string{rig.EntryKey("stream", "shop", "NAME")}},
	{"stream retention --vhost=NAME --set max-age=3d theirs", []string{rig.EntryKey("stream", "NAME", "theirs")}},
	{"stream retention --vhost shop --run -- NAME", nil},
	{"stream trim --vhost shop --before 0 --yes -- NAME", nil},
	{"tracking set --vhost shop --yes -- orders NAME 7", []string{rig.EntryKey("offset", "shop", "orders", "NAME")}},
	{"tracking set --vhost shop --yes -- NAME app 7", []string{rig.EntryKey("offset", "shop", "NAME", "app")}},
	{"tracking set --vhost=NAME --yes -- theirs app 7", []string{rig.EntryKey("offset", "NAME", "theirs", "app")}},
	{"tracking copy --vhost shop --yes -- orders app NAME", []string{rig.EntryKey("offset", "shop", "orders", "NAME")}},
	{"tracking copy --vhost shop --yes -- orders NAME app", nil},
	{"tracking copy --vhost shop --yes -- NAME app other", []string{rig.EntryKey("offset", "shop", "NAME", "other")}},
	{"tracking expire --vhost shop --older-than 1d --yes -- NAME", nil},

	{"stream describe --vhost shop -- NAME", nil},
	{"stream describe --vhost shop --node=NAME orders", nil},
	{"stream list --vhost=NAME", nil},
	{"export definitions --vhost=NAME -", nil},
	{"exchange create --vhost shop --type fanout -- NAME", nil}, // the contents leave exchanges out
	{"exchange bind --vhost shop --binding-key=NAME -- NAME orders", nil},
	{"exchange unbind --vhost shop --binding-key=NAME -- NAME orders", nil},
	{"exchange delete --vhost shop --yes -- NAME", nil},
	{"stream recover --vhost shop --yes -- NAME", nil},
	// TestBackup_names takes these names through real files.
	{"stream export --vhost shop --dry-run -- NAME unused", nil},
	{"stream import --vhost shop -- FILE NAME", nil},
	{"restore --only=NAME FILE", nil},
	{"check lag --group=NAME", nil},
	{"check quorum -- NAME", nil},
	{"check stream --vhost shop -- NAME", nil},
	{"connection close -- NAME", nil},
	{"connection list --node=NAME", nil},
	{"consumer activate --vhost shop -- orders NAME", nil},
	{"consumer activate --vhost shop -- NAME app", nil},
	{"consumer groups --group=NAME", nil},
	{"consumer lag --group=NAME", nil},
	{"consumer list --node=NAME", nil},
	{"publisher list --node=NAME", nil},
	{"cluster remove --yes -- NAME", nil},
	{"cluster transfer -- NAME", nil},
	{"bucket verify -- NAME", nil},
	{"bucket cat -- file:///nowhere/unused NAME", nil},
	{"mirror create --dry-run --from-http SELF -- NAME", nil},
	{"mirror delete -- NAME", nil},
	{"mirror passwd -- NAME", nil},
	{"mirror promote -- NAME", nil},
	{"mirror promote --vhost shop --force --stream=NAME", nil},
	{"mirror switch -- NAME", nil},
	{"mirror resume -- NAME", nil},
	{"mirror status -- NAME", nil},
	{"stream demote --vhost=NAME none", nil},
	{"node drain -- NAME", nil},
	{"node info -- NAME", nil},
	{"node undrain -- NAME", nil},
	{"permission list --of=NAME", nil},
	{"permission topic set --exchange amq.topic --read x -- NAME shop", nil},
	{"permission topic list --of=NAME", nil},
	{"permission topic clear --exchange amq.topic -- NAME shop", nil},
	{"replica add --vhost shop -- orders NAME", nil},
	{"replica add --vhost shop -- NAME dev", nil},
	{"replica count --vhost shop --dry-run -- NAME 3", nil},
	{"replica list --vhost shop -- NAME", nil},
	{"replica move --vhost shop -- orders dev NAME", nil},
	{"replica move --vhost shop -- orders NAME dev", nil},
	{"replica remove --vhost shop --yes -- orders NAME", nil},
	{"replica remove --vhost shop --yes -- NAME dev", nil},
	{"replica repair --vhost shop -- NAME", nil},
	{"replica transfer --vhost shop -- orders NAME", nil},
	{"replica unpin --vhost shop -- NAME", nil},
	{"segment dump --vhost shop -- orders NAME", nil},
	{"segment dump --vhost shop -- NAME 00000000000000000001.0", nil},
	{"segment list --vhost shop -- NAME", nil},
	{"segment repair --vhost shop --node=NAME orders", nil},
	{"segment verify --vhost shop -- NAME", nil},
	{"tracking get --vhost shop -- orders NAME", nil},
	{"tracking list --vhost shop -- NAME", nil},

	{"tracking delete --vhost shop --yes -- NAME app", []string{rig.EntryKey("offset", "shop", "NAME", "app")}},
	{"tracking delete --vhost shop --yes -- orders NAME", []string{rig.EntryKey("offset", "shop", "orders", "NAME")}},
	{"tracking delete --vhost shop --kind writer --yes -- orders NAME", []string{rig.EntryKey("writer", "shop", "orders", "NAME")}},
	{"stream delete --vhost=NAME --yes theirs", []string{rig.EntryKey("stream", "NAME", "theirs"), rig.EntryKey("offset", "NAME", "theirs", "app")}},
	{"stream delete --vhost shop --yes -- NAME", []string{rig.EntryKey("stream", "shop", "NAME"), rig.EntryKey("offset", "shop", "NAME", "other")}},
	{"stream deleted --vhost=NAME", nil},
	{"events --vhost=NAME --by=NAME -- NAME", nil},
	{"stream undelete --vhost shop -- NAME", []string{rig.EntryKey("stream", "shop", "NAME"), rig.EntryKey("offset", "shop", "NAME", "other")}},
	{"stream purge --vhost shop --yes -- NAME", nil},
	{"permission clear -- bob NAME", []string{rig.EntryKey("permission", "NAME", "bob")}},
	{"permission clear -- NAME shop", []string{rig.EntryKey("permission", "shop", "NAME")}},
	{"user delete --yes -- NAME", []string{rig.EntryKey("user", "NAME")}},
	{"vhost delete --yes -- NAME", []string{rig.EntryKey("vhost", "NAME"), rig.EntryKey("permission", "NAME", "guest")}},
}

// Each command gets each odd name in each position. It may change only the thing with that name.
func TestNames_inCommands(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	w := rig.NewWorld(t, harness.Start(t))
	for _, c := range commands(t, w) {
		takes := slices.ContainsFunc(namedCommands, func(n namedCommand) bool {
			return strings.HasPrefix(strings.ReplaceAll(n.line, " ", "-"), c+"-")
		})
		if takes == slices.Contains(nameless, c) {
			t.Errorf("millrace %s: say in this test what it does with a name, or that it takes none", c)
		}
	}
	all := append([]string{"", "--all"}, odd...)
	is := w.Contents()
	for _, c := range namedCommands {
		before, want, names := is, []string{}, all
		if len(c.changes) == 0 {
			names = []string{"", "..", "a/..", "a b+c?d#e;f&g=h", "\xff"}
		}
		reference := len(c.changes) > 0 && regexp.MustCompile(`^\["(offset|writer)".*"NAME"\]$`).MatchString(c.changes[0])
		var running sync.WaitGroup
		turns := make(chan struct{}, 4)
		answers := make([]string, len(names))
		for i, name := range names {
			if name == "" && strings.Contains(c.line, "=NAME") {
				continue // that is as good as no flag
			}
			if name != "" && (rig.ValidName(name) || reference) {
				for _, k := range c.changes {
					want = append(want, named(k, name))
				}
			}
			args := strings.Fields(c.line)
			for j := range args {
				switch args[j] {
				case "FILE":
					args[j] = definitions(t, i, name)
				case "SELF":
					args[j] = "http://guest:guest@" + w.Node.HTTP
				case "DATA":
					args[j] = w.Node.DataDir
				default:
					args[j] = strings.Replace(args[j], "NAME", name, 1)
				}
			}
			running.Go(func() {
				turns <- struct{}{}
				defer func() { <-turns }()
				code, out := w.Run("secret\n", args...)
				answers[i] = fmt.Sprintf("millrace %q: %d %s\n", args, code, strings.TrimSpace(out))
			})
		}
		running.Wait()
		is = w.Contents()
		slices.Sort(want)
		want = slices.Compact(want)
		if got := rig.Changed(before, is); !slices.Equal(got, want) {
			t.Log(strings.Join(answers, ""))
			t.Errorf("millrace %s changes also\n%s, and does not change\n%s", c.line, strings.Join(without(got, want), "\n"), strings.Join(without(want, got), "\n"))
		}
	}
}

// without returns the items of list that other lacks.
func without(list, other []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(k string) bool { return slices.Contains(other, k) })
}

// definitions is a file that gives a user a permission in shop.
func definitions(t *testing.T, i int, user string) string {
	t.Helper()
	text, err := json.Marshal(map[string]any{"permissions": []map[string]string{{"user": user, "vhost": "shop", "read": "imported"}}})
	if err != nil {
		t.Fatal(err)
	}
	if !rig.ValidName(user) {
		text = bytes.Replace(text, []byte("\ufffd"), []byte(user), 1)
	}
	file := filepath.Join(t.TempDir(), fmt.Sprintf("%d.json", i))
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// Deleting the stored offset of the reference ".." leaves the stream's messages and its other
// offsets alone.
func TestNames_forgetReaderDots(t *testing.T) {
	t.Parallel()
	w := rig.NewWorld(t, harness.Start(t))
	before := w.Contents()
	for _, stored := range []bool{false, true} {
		want := 3 // there is nothing to forget
		if stored {
			want = 0
			if code, out := w.Run("", "tracking", "set", "orders", "..", "1", "--vhost", "shop"); code != 0 {
				t.Fatalf("set: %d %s", code, out)
			}
		}
		if code, out := w.Run("", "tracking", "delete", "orders", "..", "--vhost", "shop", "--yes"); code != want {
			t.Errorf("delete with an offset stored (%v): exit %d, want %d: %s", stored, code, want, out)
		}
		if got := rig.Changed(before, w.Contents()); len(got) > 0 {
			t.Fatalf("with an offset stored (%v): what was there before has changed: %s", stored, got)
		}
	}
}
