package config

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// usualInDev are the settings that the help of `millrace dev` lists.
var usualInDev = []string{
	"data.dir", "stream.addr", "amqp.addr", "kafka.addr", "http.addr", "management.addr", "advertised.host", "advertised.port", "definitions.file", "bucket.url", "log.level",
}

// AddFlags declares a flag for every setting, except for passwords. With the defaults of Dev, the
// help lists only the common ones.
func AddFlags(flags *pflag.FlagSet, defaults Config) {
	for _, s := range defaults.settings() {
		if !s.secret {
			flags.VarPF(s.newFlag(), s.flag(), "", s.help()).Hidden = defaults.Dev && !slices.Contains(usualInDev, s.key)
		}
	}
}

// A Flag keeps the text that was typed for a setting. Load parses it like the other sources.
type Flag struct {
	kind     string // as the help shows it
	standard string
	typed    []string
}

func (s setting) newFlag() *Flag {
	f := &Flag{standard: fmt.Sprint(s.written())}
	switch v := s.field.(type) {
	case *string:
		f.kind = "string"
	case *[]string:
		f.kind = "strings"
		f.standard = strings.Join(*v, ",")
	case *time.Duration:
		f.kind = "duration"
	default:
		f.kind = "int"
		if s.size {
			f.kind = "size"
		}
	}
	return f
}

func (f *Flag) Set(text string) error {
	if f.kind != "strings" { // for a single value, the last flag wins
		f.typed = nil
	}
	f.typed = append(f.typed, text)
	return nil
}

func (f *Flag) Type() string { return f.kind }

func (f *Flag) String() string {
	if f.typed == nil {
		return f.standard
	}
	return strings.Join(f.typed, ",")
}

func readFlags(flags *pflag.FlagSet) source {
	typed := source{}
	byFlag := settingsBy(setting.flag)
	flags.Visit(func(f *pflag.Flag) {
		if value, ok := f.Value.(*Flag); ok {
			if s, ok := byFlag[f.Name]; ok {
				by := "flag --" + f.Name
				typed[s.key] = givenValue{texts: value.typed, source: by, place: by}
			}
		}
	})
	return typed
}
