package cli

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// Profiles keep the addresses and login that a command uses when nothing else names them.
//
// A profile is a named set of values for the flags of package remote. A flag beats the environment,
// which beats the profile. The file holds paths to secrets, never the secrets themselves.

// profileCommand returns "millrace profile".
func profileCommand(t *terminal.Terminal) *cobra.Command {
	cmd := command.Group("profile", "save the addresses and login of a cluster under a name",
		command.Examples(
			"millrace profile add prod --stream n1,n2 --addr n1,n2 --user ops", "",
			"millrace status --profile prod", "for one command",
			"millrace profile use prod", "for all commands"),
		profileAdd(t), profileUse(t), profileList(t), profileRemove(t))
	cmd.Long = `A flag overrides the environment, which overrides the profile. Profiles are kept in
millrace/profiles.toml below XDG_CONFIG_HOME or ~/.config, or in the file that
MILLRACE_PROFILES names.`
	return cmd
}

func profileAdd(t *terminal.Terminal) *cobra.Command {
	var p profile
	var format string
	cmd := &cobra.Command{
		Use: "add NAME", Short: "save a profile", Args: command.Arguments(1, 1),
		Long:    "Saves the given flags without connecting. It saves the paths of files, not their contents.",
		Example: command.Examples("millrace profile add prod --stream n1,n2 --addr n1,n2 --user ops --password-file ops.txt", ""),
	}
	command.AddFormat(cmd, &format)
	flags := cmd.Flags()
	flags.StringVar(&p.Stream, "stream", "", "HOST[:PORT] of the nodes' stream ports, with commas between them")
	flags.StringVar(&p.Addr, "addr", "", "URLs of the nodes' HTTP APIs, with commas between them")
	flags.StringVar(&p.User, "user", "", "user to log in as")
	flags.StringVar(&p.PasswordFile, "password-file", "", "file that holds the password")
	flags.BoolVar(&p.TLS, "tls", false, "use TLS on the stream port; --ca and --cert imply it")
	flags.StringVar(&p.CA, "ca", "", "file with the CA certificates to trust")
	flags.StringVar(&p.Cert, "cert", "", "file with a client certificate")
	flags.StringVar(&p.Key, "key", "", "file with its key")
	replace := flags.Bool("replace", false, "replace the profile if it exists")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		name := args[0]
		if err := cmp.Or(p.resolveFiles(), p.check(name)); err != nil {
			return err
		}
		if err := updateProfiles(t, func(f *profileFile) error {
			if _, exists := f.Profiles[name]; exists && !*replace {
				return terminal.Fail(terminal.Conflict, "profile %q already exists", name).Suggest("--replace")
			}
			f.Profiles[name] = p
			return nil
		}); err != nil {
			return err
		}
		return output.Printf(t.Out, format, map[string]string{"saved": name}, "saved profile %s; select it with --profile or millrace profile use\n", name)
	}
	return cmd
}

// resolveFiles makes the paths absolute, so that the profile works in any folder.
func (p *profile) resolveFiles() (err error) {
	for _, path := range []*string{&p.PasswordFile, &p.CA, &p.Cert, &p.Key} {
		if *path == "" {
			continue
		}
		if _, err := os.Stat(*path); err != nil {
			return terminal.Usage("%w", err).Suggest("create the file first, or correct its path")
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return err
		}
	}
	return nil
}

var validProfileName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

func (p *profile) check(name string) error {
	switch {
	case p.TLS && p.CA == "" && p.Cert == "" && p.Addr != "" && strings.Count(p.Addr, "://") <= strings.Count(p.Addr, ","):
		return terminal.Usage("--tls covers the stream port only, so --addr must say https:// or http://").Suggest("--addr https://HOST:PORT")
	case name == noProfile || !validProfileName.MatchString(name):
		return terminal.Usage("a profile can't be named %q", name).Suggest(`letters, digits, dots, dashes and underscores, but not "none"`)
	case p.Stream == "" && p.Addr == "":
		return terminal.Usage("a profile needs an address").Suggest("--stream n1,n2 --addr n1,n2")
	case strings.Contains(p.Stream+p.Addr, "@"):
		return terminal.Usage("an address must not contain a login").Suggest("--user NAME --password-file FILE")
	case (p.Cert == "") != (p.Key == ""):
		return terminal.Usage("--cert and --key must be used together")
	case !utf8.ValidString(fmt.Sprint(*p)):
		return terminal.Usage("a name or path is not UTF-8")
	}
	return remote.CheckAddresses(p.Stream, p.Addr)
}

func profileUse(t *terminal.Terminal) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "use NAME", Short: "select the profile for all commands", Args: command.Arguments(1, 1),
		Example: command.Examples("millrace profile use prod", "", "millrace profile use none", "go back to the defaults"),
	}
	command.AddFormat(cmd, &format)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if err := updateProfiles(t, func(f *profileFile) (err error) {
			f.Current = ""
			if args[0] != noProfile {
				f.Current = args[0]
				_, err = f.find(f.Current)
			}
			return err
		}); err != nil {
			return err
		}
		if other := t.Getenv("MILLRACE_PROFILE"); other != "" && other != args[0] {
			fmt.Fprintf(t.Err, "note: MILLRACE_PROFILE still selects %q in this shell\n", other)
		}
		return output.Printf(t.Out, format, map[string]string{"in_use": args[0]}, "profile in use: %s\n", args[0])
	}
	return cmd
}

func profileList(t *terminal.Terminal) *cobra.Command {
	var format string
	cmd := &cobra.Command{Use: "list", Short: "list profiles", Args: command.Arguments(0, 0), Example: command.Examples("millrace profile list", "")}
	command.AddFormat(cmd, &format)
	cmd.RunE = func(*cobra.Command, []string) error {
		f, err := loadProfiles(t)
		if err != nil {
			return err
		}
		out := output.NewListing(output.Left("NAME"), output.Left("STREAM"), output.Left("HTTP API"), output.Left("USER"), output.Left("IN USE"))
		for _, name := range slices.Sorted(maps.Keys(f.Profiles)) {
			row := struct {
				Name string `json:"name"`
				profile
				InUse bool `json:"in_use"`
			}{name, f.Profiles[name], name == cmp.Or(t.Getenv("MILLRACE_PROFILE"), f.Current)}
			inUse := "no"
			if row.InUse {
				inUse = "yes"
			}
			out.Add(row, name, cmp.Or(row.Stream, output.None), cmp.Or(row.Addr, output.None), cmp.Or(row.User, output.None), inUse)
		}
		return out.Print(t.Out, format)
	}
	return cmd
}

func profileRemove(t *terminal.Terminal) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "forget a profile, and keep the files that it names", Args: command.Arguments(1, 1),
		Example: command.Examples("millrace profile remove prod", ""),
	}
	command.AddFormat(cmd, &format)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		name := args[0]
		after := ""
		if err := updateProfiles(t, func(f *profileFile) error {
			_, err := f.find(name)
			delete(f.Profiles, name)
			if f.Current == name {
				f.Current = ""
				after = "; no profile is in use now"
			}
			return err
		}); err != nil {
			return err
		}
		return output.Printf(t.Out, format, map[string]string{"removed": name}, "removed profile %s%s\n", name, after)
	}
	return cmd
}
