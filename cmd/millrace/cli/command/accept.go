package command

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/admin"
)

// An Override is a kind of finding that a command's --accept may name.
type Override struct {
	Kind admin.FindingKind
	// Meaning completes "--accept KIND lets …".
	Meaning string
	// Alias is a hidden flag with the same effect, which scripts may use, or "".
	Alias string
	// Given is set by either flag.
	Given *bool
}

// AddAccept gives a command the flag --accept, and its aliases.
func AddAccept(cmd *cobra.Command, overrides ...Override) {
	var meanings []string
	for _, o := range overrides {
		meanings = append(meanings, fmt.Sprintf("%s lets %s", o.Kind, o.Meaning))
		if o.Alias != "" {
			AddAlias(cmd.Flags(), o.Given, o.Alias)
		}
	}
	cmd.Flags().Var(acceptFlag(overrides), "accept", "go on despite a kind of finding: "+strings.Join(meanings, "; "))
}

// AddAlias adds a second name for a switch. It works for the scripts that use it, but the help does not show it.
func AddAlias(flags *pflag.FlagSet, given *bool, name string) {
	flags.BoolVar(given, name, false, "")
	flags.Lookup(name).Hidden = true
}

type acceptFlag []Override

func (acceptFlag) Type() string   { return "strings" }
func (acceptFlag) String() string { return "" }

func (f acceptFlag) Set(list string) error {
	var kinds []string
	given := map[string]*bool{}
	for _, o := range f {
		kinds = append(kinds, string(o.Kind))
		given[string(o.Kind)] = o.Given
	}
	for kind := range strings.SplitSeq(list, ",") {
		if given[kind] != nil {
			*given[kind] = true
		} else if list != "" {
			return fmt.Errorf("this command accepts only %s", strings.Join(kinds, ", "))
		}
	}
	return nil
}
