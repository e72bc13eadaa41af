//go:build cases

package security

import (
	"encoding/csv"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// hostile is a name with every kind of control character. On a terminal it would change the title,
// ring the bell, clear the screen and write its own lines.
const hostile = "\x1b]0;owned\x07\x1b[2J\r\nforged line\n\u009b31m\x7f\t\u202eknihs\u2066"

// turned is the most misleading name that a stream may have.
const turned = "\u202esredro"

// obeys returns the control characters in a terminal's output, except line ends and tabs.
func obeys(shown string) (list []string) {
	const progress = "\r\x1b[K" // ours: it begins the line anew
	for text := strings.NewReplacer("\r\n", "\n", progress, "").Replace(shown); text != ""; {
		r, n := utf8.DecodeRuneInString(text)
		if r == utf8.RuneError && n == 1 || unicode.IsControl(r) && r != '\n' && r != '\t' || unicode.Is(unicode.Bidi_Control, r) {
			list = append(list, fmt.Sprintf("%q", text[:n]))
		}
		text = text[n:]
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// hostileClient connects under hostile names: it publishes one such message, stores an
// offset and subscribes.
func hostileClient(t *testing.T, n *harness.Node) {
	t.Helper()
	conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream, Name: hostile, Properties: map[string]string{"product": hostile}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Abort)
	for _, stream := range []string{"orders", turned} {
		if err := conn.Create(t.Context(), stream, nil); err != nil {
			t.Fatal(err)
		}
		pub, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: stream, Reference: hostile})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := pub.Publish([]byte(hostile + "\xff")); err != nil {
			t.Fatal(err)
		}
		if err := pub.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
			Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Properties: map[string]string{"name": hostile}, Deliver: func(*client.Delivery) {},
		}); err != nil {
			t.Fatal(err)
		}
		if err := conn.StoreOffset(hostile, stream, 0); err != nil {
			t.Fatal(err)
		}
	}
	rig.Eventually(t, "the offset is stored", func() bool {
		_, err := conn.QueryOffset(t.Context(), hostile, turned)
		return err == nil
	})
}

// TestScreens_showText runs every command that shows clients' text on a real terminal:
// it shows the text and obeys none of it.
func TestScreens_showText(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	hostileClient(t, n)
	environment := []string{"MILLRACE_ADDR=" + n.HTTP, "MILLRACE_STREAM=" + n.Stream}
	commands := [][]string{
		{"consume", "orders"}, {"consume", "orders", "--raw"}, {"consume", "orders", "-o", "json"}, {"consume", turned}, {"consume", "not there" + hostile},
		{"stream", "describe", turned, "-o", "wide"}, {"stream", "describe", "not there" + hostile}, {"stream", "retention", turned},
		{"tracking", "get", turned, hostile}, {"tracking", "set", turned, hostile, "0", "--yes", "--force"}, {"consumer", "lag"}, {"consumer", "groups"},
		{"replica", "list", turned}, {"segment", "list", turned}, {"check", "lag", hostile}, {"status"}, {"millrace" + hostile}, {"stream", "list", "--" + hostile},
		{"publish", "not there" + hostile, os.DevNull},
	}
	for _, list := range []string{"connection", "publisher", "consumer", "stream", "tracking"} {
		for _, format := range []string{"table", "wide", "json", "ndjson", "yaml", "csv", "name"} {
			command := []string{list, "list", "-o", format}
			if list == "tracking" {
				command = slices.Insert(command, 2, turned)
			}
			commands = append(commands, command)
		}
	}
	for _, args := range commands {
		x := harness.StartTerminal(t, environment, args...)
		if _, ended := x.Exit(20 * time.Second); !ended {
			t.Fatalf("%q does not end: %q", args, x.Shown())
		}
		shown := x.All()
		if list := obeys(shown); len(list) > 0 || shown == "" {
			t.Errorf("%q: the terminal is sent %s in\n%q", args, list, shown)
		}
		if format := args[len(args)-1]; format != "csv" && format != "name" && strings.Contains(shown, "\nforged line") {
			t.Errorf("%q: a client writes a line of its own:\n%s", args, shown)
		}
	}
	x := harness.StartTerminal(t, environment, "stream", "delete", turned)
	x.Await("Type its name to go on: ")
	if list := obeys(x.Shown()); len(list) > 0 || strings.Contains(x.Shown(), "\nforged line") {
		t.Errorf("a question sends the terminal %s: %q", list, x.Shown())
	}
}

// TestScreens_pipesGetBytes: what is piped is exact.
func TestScreens_pipesGetBytes(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	hostileClient(t, n)
	if out := n.Run(t, "consume", "orders").Want(0); out != hostile+"\xff\n" {
		t.Errorf("V2: a pipe gets %q", out)
	}
}

// TestScreens_logIsLines: clients can't write lines into the node's log.
func TestScreens_logIsLines(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	n.Run(t, "stream", "create", turned).Want(0)
	n.Run(t, "tracking", "set", turned, hostile, "0", "--yes").Want(0)
	for _, user := range []string{hostile, "a\xff"} {
		if conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream, User: user, Password: "x", Name: hostile}); err == nil {
			conn.Abort()
			t.Fatal("nobody is let in")
		}
	}
	rig.Eventually(t, "the name is in the log", func() bool { return strings.Contains(n.Log(), "owned") })
	entry := regexp.MustCompile(`^\d{4}-\d\d-\d\dT\S+ \[[A-Z]+\] +millrace|^millrace is ready`)
	for line := range strings.Lines(n.Log()) {
		if !entry.MatchString(line) || len(obeys(line)) > 0 {
			t.Errorf("the log has the line %q", line)
		}
	}
}

// TestScreens_spreadsheets: a name in a CSV file is text, and a number a number.
func TestScreens_spreadsheets(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	names := map[string]string{
		`=HYPERLINK("http://x/"&A1,"a")`: "'", "+1+cmd|' /C calc'!A0": "'", "-2+3": "'", "@SUM(A1)": "'", "\t=1": "'", "\r=1": "'",
		"-1": "", "+1.5": "", "a=b": "",
	}
	for name := range names {
		conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream, Name: name})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Abort)
	}
	rows, err := csv.NewReader(strings.NewReader(n.Run(t, "connection", "list", "-o", "csv").Want(0))).ReadAll()
	if err != nil || len(rows) != len(names)+1 {
		t.Fatalf("%d rows, %v", len(rows), err)
	}
	column := slices.Index(rows[0], "client")
	for _, row := range rows[1:] {
		delete(names, strings.TrimPrefix(row[column], "'"))
		if cell := row[column]; strings.ContainsAny(cell[:1], "=@\t\r") || cell == "-2+3" || cell == "'-1" || cell == "'+1.5" {
			t.Errorf("a spreadsheet takes %q for something else", cell)
		}
	}
	if len(names) > 0 {
		t.Errorf("missing: %q", names)
	}
}
