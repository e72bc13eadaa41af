//go:build cases

package operations

import (
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Nobody reads the output for longer than a silent node would get. Each line still comes once.
func TestPipes_slowReader(t *testing.T) {
	t.Parallel()
	const total, stall = 50_000, 4 * time.Second
	n := harness.Start(t, "MILLRACE_STREAM__HEARTBEAT=1s")
	var all strings.Builder
	for i := range total {
		fmt.Fprintln(&all, line(i))
	}
	wantOutput(t, n.StartCommand(t, nil, "stream", "create", "s"), 0, "created")
	wantOutput(t, n.StartCommand(t, strings.NewReader(all.String()), "publish", "s"), 0, "confirmed")
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	consume := exec.CommandContext(t.Context(), binary, "consume", "s", "--stream", n.Stream)
	pipe, err := consume.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := consume.Start(); err != nil {
		t.Fatal(err)
	}
	begin, _ := io.ReadAll(io.LimitReader(pipe, 1)) // the comparison shows a failed read
	time.Sleep(stall)
	rest, _ := io.ReadAll(pipe)
	if err := consume.Wait(); err != nil {
		t.Error(err)
	}
	expectLines(t, "the output", string(begin)+string(rest), total)
}

func TestPipes_savedFiles(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	const text = "first\n\nzwölf 𝄞\n"
	type row struct {
		in, flag, want string
		exit           int
		says           string
	}
	rows := map[string]row{
		"joined":    {in: "\uFEFFa\r\n\uFEFFb\r\n", want: "a\nb\n"},
		"code-page": {in: "a\nzw\xF6lf\n", want: "a\nzw\xF6lf\n", says: "line 2 is not UTF-8"},
		"cut":       {in: "\xFF\xFEa\x00\n\x00b", want: "a\n\uFFFD\n", says: "line 2 has U.FFFD"},
		"zero":      {in: "a\nb\x00\n\x00", want: "a\n", exit: 1, says: "line 2: .*UTF-16.*lines 1 to 1 are confirmed"},
		"raw":       {in: "\uFEFFa\r\n\xFF\n", flag: "--raw", want: "\uFEFFa\r\n\xFF\n"},
		"raw-utf16": {in: "\xFE\xFF\x00a\x00\n", flag: "--raw", want: "\xFE\xFF\x00a\x00\n"},
	}
	for name, saved := range rig.SavedForms(text) {
		rows[name] = row{in: saved, want: text}
	}
	rows["old-mac"] = row{in: "a\rb\r", want: "a\rb\n", says: "line 1 has a CR without LF"}
	conn := rig.Dial(t, n)
	for name, row := range rows {
		if err := conn.Create(t.Context(), name, nil); err != nil {
			t.Fatal(err)
		}
		publish := n.StartCommand(t, strings.NewReader(row.in), strings.Fields("publish "+name+" "+row.flag)...)
		wantOutput(t, publish, row.exit, row.says)
		if row.says == "" && strings.Contains(publish.Err(), "note: line") {
			t.Errorf("%s: %s", name, publish.Err())
		}
		if got := harness.Run(t, strings.Fields("consume "+name+" --stream "+n.Stream+" "+row.flag)...); got != row.want {
			t.Errorf("V2: %s: read %q, want %q", name, got, row.want)
		}
	}
}
