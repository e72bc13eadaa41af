package command

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/internal/shell"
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
			cmd.Flags().BoolVar(o.Given, o.Alias, false, "same as "+shell.Words("--accept", o.Kind))
		}
	}
	cmd.Flags().Var(acceptFlag(overrides), "accept", "go on despite a kind of finding: "+strings.Join(meanings, "; "))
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
