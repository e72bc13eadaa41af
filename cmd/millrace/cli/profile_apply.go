package cli

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// noProfile selects no profile, so no profile can have this name.
const noProfile = "none"

// applyProfile sets the flags that neither the command line nor the environment has set. It does nothing
// for a command that connects to no node.
func applyProfile(t *terminal.Terminal, flags *pflag.FlagSet) error {
	chosen := flags.Lookup("profile")
	if chosen == nil || chosen.Value.String() == noProfile {
		return nil
	}
	if chosen.Changed && chosen.Value.String() == "" { // an unset variable must not select another cluster
		return terminal.Usage("--profile is empty").Suggest("millrace profile list", "--profile none    use no profile")
	}
	if path := t.Getenv("MILLRACE_PROFILES"); path != "" { // nor must a mistyped path
		if _, err := os.Stat(path); err != nil {
			return terminal.Usage("can't find the file that MILLRACE_PROFILES names: %w", err).Suggest("--profile none    use no profile")
		}
	}
	f, err := loadProfiles(t)
	if err != nil {
		return err
	}
	name := cmp.Or(chosen.Value.String(), f.Current)
	if name == "" {
		return nil
	}
	p, err := f.find(name)
	if err != nil {
		return err
	}
	return p.apply(t, name, flags)
}

func (p *profile) apply(t *terminal.Terminal, name string, flags *pflag.FlagSet) error {
	values := map[string]string{"user": p.User, "ca": p.CA, "cert": p.Cert, "key": p.Key}
	if t.Getenv("MILLRACE_PASSWORD") == "" {
		values["password-file"] = p.PasswordFile
	}
	// A command of the HTTP API may have --stream too, but it then takes a stream's name.
	address := "addr"
	if !usesStreamPort(flags) {
		values[address] = p.Addr
	} else {
		address = "stream"
		values[address] = p.Stream
		values["tls"] = strconv.FormatBool(p.TLS)
	}
	for flag, value := range values {
		variable := "MILLRACE_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
		switch {
		case flags.Changed(flag):
		case t.Getenv(variable) != "":
			if flag == address && t.Getenv(variable) != value {
				fmt.Fprintf(t.Err, "note: %s overrides the address of profile %q\n", variable, name)
			}
		case value != "":
			if err := flags.Set(flag, value); err != nil {
				return err
			}
			flags.Lookup(flag).Annotations = map[string][]string{remote.FromProfile: {name}}
		case flag == address: // the default address probably belongs to another cluster
			return terminal.Usage("profile %q has no --%s, which this command needs", name, flag).Suggest("--"+flag+" HOST", "--profile none    use no profile")
		}
	}
	return nil
}
