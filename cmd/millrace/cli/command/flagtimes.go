package command

import (
	"errors"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/node/config"
)

// A timeFlag parses a duration like a setting: 10 is 10 seconds, 7d is a week.
type timeFlag struct{ pflag.Value }

func (f timeFlag) Set(text string) error {
	d, ok := usertext.Duration(text)
	if !ok {
		return errors.New("not a duration such as 10s, 5m or 2h")
	}
	return f.Value.Set(d.String())
}

// ReadTimes turns the duration flags of cmd and its subcommands into timeFlags. It skips the flags
// of settings, which package config parses.
func ReadTimes(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if _, is := f.Value.(*config.Flag); is || f.Value.Type() != "duration" {
			return
		}
		f.Value = timeFlag{f.Value}
		if f.DefValue == "0s" {
			f.DefValue = "0" // the help omits this default
		}
	})
	for _, below := range cmd.Commands() {
		ReadTimes(below)
	}
}
