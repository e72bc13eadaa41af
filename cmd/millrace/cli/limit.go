package cli

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// limitable describes something that has limits: a user or a virtual host.
type limitable struct {
	what, collection string // its name in help texts and in API paths
	example          string
	names            []string          // the names of its limits
	meaning          map[string]string // the help text of each limit
	about            string
}

const limitsAbout = `
A quota of 0 allows none. A lower quota closes and deletes nothing; it only refuses new
requests. RabbitMQ calls these quotas limits. They take effect once all nodes run a
version that supports them.`

func limitCommand(t *terminal.Terminal, of *limitable) *cobra.Command {
	prefix := "millrace " + strings.TrimSuffix(of.collection, "s") + " limit"
	return command.Group("limit", "manage the quotas of a "+of.what, command.Examples(
		prefix+" set "+of.example+" --"+of.names[0]+" 100 --"+of.names[1]+" 50", "",
		prefix+" list", "",
		prefix+" clear "+of.example, "all of its quotas"),
		limitSet(t, of, prefix), limitClear(t, of, prefix), limitList(t, of, prefix))
}

func (of *limitable) path(name string) string {
	return "/api/v1/" + of.collection + "/" + url.PathEscape(name) + "/limits"
}

func limitSet(t *terminal.Terminal, of *limitable, prefix string) *cobra.Command {
	var l apiCall
	values := make([]int64, len(of.names))
	cmd := &cobra.Command{
		Use: "set NAME", Short: "set quotas of a " + of.what, Args: command.Arguments(1, 1),
		Long:    of.about + " Quotas that are not given stay as they are." + limitsAbout,
		Example: command.Examples(prefix+" set "+of.example+" --"+of.names[1]+" 50", ""),
	}
	l.addFlags(cmd, t)
	for i, name := range of.names {
		cmd.Flags().Int64Var(&values[i], name, 0, of.meaning[name])
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		limits := admin.Limits{}
		for i, name := range of.names {
			if !cmd.Flags().Changed(name) {
				continue
			}
			if values[i] < 0 {
				return terminal.Usage("--%s is %d, but must be 0 or more", name, values[i]).Suggest(shell.Millrace(strings.TrimPrefix(prefix, "millrace ")+" clear", args[0], name).String())
			}
			limits[name] = values[i]
		}
		if len(limits) == 0 {
			return terminal.Usage("--%s is needed", strings.Join(of.names, " or --"))
		}
		if err := l.Call(cmd.Context(), http.MethodPut, of.path(args[0]), limits, nil); err != nil {
			return err
		}
		return l.done(limits, "%s: %s\n", args[0], of.show(limits))
	}
	return cmd
}

// show formats limits in the order of the help text.
func (of *limitable) show(limits admin.Limits) string {
	var parts []string
	for _, name := range of.names {
		if most, ok := limits[name]; ok {
			parts = append(parts, name+" "+strconv.FormatInt(most, 10))
		}
	}
	return strings.Join(parts, ", ")
}

func limitClear(t *terminal.Terminal, of *limitable, prefix string) *cobra.Command {
	var l apiCall
	cmd := &cobra.Command{
		Use: "clear NAME [LIMIT…]", Short: "remove quotas of a " + of.what, Args: command.Arguments(1, 1+len(of.names)),
		Long:    "Removes the named quotas of a " + of.what + ", or all of them: " + strings.Join(of.names, ", ") + ".",
		Example: command.Examples(prefix+" clear "+of.example, "all of its quotas", prefix+" clear "+of.example+" "+of.names[1], "one"),
	}
	l.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		names := args[1:]
		for _, name := range names {
			if !slices.Contains(of.names, name) {
				return terminal.Usage("%q is not one of %s", name, strings.Join(of.names, ", "))
			}
		}
		query := ""
		if len(names) > 0 {
			query = "?" + url.Values{"limit": names}.Encode()
		} else {
			names = of.names
		}
		if err := l.Call(cmd.Context(), http.MethodDelete, of.path(args[0])+query, nil, nil); err != nil {
			return err
		}
		return l.done(map[string]any{"name": args[0], "cleared": names}, "%s has no %s any more\n", args[0], strings.Join(names, " or "))
	}
	return cmd
}

func limitList(t *terminal.Terminal, of *limitable, prefix string) *cobra.Command {
	var l apiCall
	cmd := &cobra.Command{
		Use: "list", Short: "list the quotas that are set", Args: command.Arguments(0, 0),
		Example: command.Examples(prefix+" list", "", prefix+" list -o json", "for scripts"),
	}
	l.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		type entry struct {
			Name   string       `json:"name"`
			Limits admin.Limits `json:"limits"`
		}
		var all []entry
		if err := l.Call(cmd.Context(), http.MethodGet, "/api/v1/"+of.collection, nil, &all); err != nil {
			return err
		}
		out := output.NewListing(output.Left("NAME"))
		for _, name := range of.names {
			out.Columns = append(out.Columns, output.Right(strings.ToUpper(strings.ReplaceAll(name, "-", " "))))
		}
		for _, e := range all {
			if len(e.Limits) == 0 {
				continue
			}
			cells := []any{e.Name}
			for _, name := range of.names {
				cell := "-"
				if most, ok := e.Limits[name]; ok {
					cell = strconv.FormatInt(most, 10)
				}
				cells = append(cells, cell)
			}
			out.Add(e, cells...)
		}
		return l.print(out)
	}
	return cmd
}
