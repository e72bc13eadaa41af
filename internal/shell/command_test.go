package shell

import (
	"os/exec"
	"strings"
	"testing"
)

func TestCommand(t *testing.T) {
	for want, command := range map[string]Command{
		`millrace status`: Millrace("status").In("/"),
		`millrace stream grow orders --partitions 3`:             Millrace("stream grow", "orders").In("/").With("--partitions", 3),
		`millrace stream grow 'x;touch y;z' --vhost 'team a'`:    Millrace("stream grow", "x;touch y;z").In("team a"),
		`millrace stream trim --vhost shop --before 7 -- --all`:  Millrace("stream trim", "--all").In("shop").With("--before", 7),
		`millrace tracking set '' '=ls' $'\033[2J' 'it'\''s' 17`: Millrace("tracking set", "", "=ls", "\x1b[2J", "it's", 17),
	} {
		if got := command.String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestWords_reachAProgramUnchanged(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(err)
	}
	names := []string{"", "a b", "$(echo x)", "`echo x`", "$'a'", "a'b\"c\\", "~", "*", "{a,b}", "#", "!!", "größe", "\u202e", "'\n7"}
	for b := 1; b < 256; b++ {
		names = append(names, string([]byte{byte(b), '1'}))
	}
	line := `printf '%s\0'`
	for _, name := range names {
		line += " " + Words(name)
	}
	got, err := exec.Command("bash", "-c", line).Output()
	if want := strings.Join(names, "\x00") + "\x00"; err != nil || string(got) != want {
		t.Errorf("the program got %q (%v), want %q", got, err, want)
	}
}
