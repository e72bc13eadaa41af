package command

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/segstore/chunk"
)

// Until is the value of --until.
type Until struct {
	At   chunk.Timestamp // without the flag, the highest possible time, which keeps all messages
	text string
}

// AddUntil declares --until.
func AddUntil(cmd *cobra.Command) *Until {
	m := &Until{At: archive.Forever}
	cmd.Flags().Var(m, "until", "leave out messages stored after this time: @2026-03-01T12:00:00Z, or @ and milliseconds since 1970")
	return m
}

func (m *Until) String() string { return m.text }

// Type implements pflag.Value.
func (m *Until) Type() string { return "@TIME" }

// Set implements pflag.Value.
func (m *Until) Set(text string) error {
	if strings.Contains(text, "T") { // a bare number could be meant as an offset
		text = "@" + strings.TrimPrefix(text, "@")
	}
	ms, ok := ParseMoment(text)
	if !ok {
		return errors.New("give a time such as @2026-03-01T12:00:00Z")
	}
	if err := usertext.CheckPast(ms, time.Now()); err != nil {
		return err
	}
	m.At = chunk.Timestamp(ms)
	m.text = text
	return nil
}

// AddNoGap adds --no-gap to a command that may lose the newest messages of streams, and by default
// skips their offsets.
func AddNoGap(cmd *cobra.Command, noGap *bool) {
	cmd.Flags().BoolVar(noGap, "no-gap", false, "reuse the offsets of lost messages; consumers that have read those then skip new ones")
}
