package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// A checkResult is the result of a check. Level is the exit code: 0, checkWarning, checkCritical or
// checkUnknown.
type checkResult struct {
	Check        string        `json:"check"`
	Subject      string        `json:"subject,omitempty"` // the check's argument, such as a stream name
	State        string        `json:"state"`
	Level        int           `json:"level"`
	Reasons      []string      `json:"reasons"` // why it is not ok
	Summary      string        `json:"summary"`
	Measurements []measurement `json:"figures"` // "figures" is the released JSON key
}

// A measurement is a number that a check measured. Its name ends in its unit.
type measurement struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
}

// checkStates are the names of levels.
var checkStates = []string{"ok", "warning", "critical", "unknown"}

// because adds a reason and keeps the worst level. Critical is worse than unknown.
func (f *checkResult) because(level int, format string, args ...any) {
	f.Reasons = append(f.Reasons, terminal.Sprintf(format, args...))
	if f.Level != checkCritical && (level > f.Level || level == checkCritical) {
		f.Level = level
	}
}

func (f *checkResult) measurement(name string, value float64) {
	f.Measurements = append(f.Measurements, measurement{name, value})
}

// checkFormats maps each value of --format to its printer.
var checkFormats = map[string]func(io.Writer, *checkResult) error{
	"text": printCheckText, "nagios": printCheckNagios, "json": func(w io.Writer, f *checkResult) error { return output.PrintJSON(w, f) },
	"prometheus": printCheckPrometheus,
}

// checkFlags holds the flags that the checks share.
type checkFlags struct {
	vhostCall
	format string
}

func (p *checkFlags) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	p.API.AddFlags(cmd.Flags(), t)
	cmd.Flags().StringVar(&p.format, "format", "text", "text, nagios, json or prometheus")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if checkFormats[p.format] == nil {
			return terminal.Usage("--format %s is not an output format of check", p.format).Suggest("one of text, nagios, json, prometheus")
		}
		return nil
	}
}

// run runs a check and prints its result. An error makes the result unknown, unless it is already
// critical.
func (p *checkFlags) run(name, subject string, check func(*checkResult) error) error {
	f := checkResult{Check: name, Subject: subject, Reasons: []string{}, Measurements: []measurement{}}
	if err := check(&f); err != nil {
		if f.Level != checkCritical {
			f.Level = checkUnknown
		}
		f.Reasons = append(f.Reasons, terminal.Explain(err).What)
	}
	f.State = checkStates[f.Level]
	if len(f.Reasons) > 0 {
		f.Summary = strings.Join(f.Reasons, "; ")
	}
	if err := checkFormats[p.format](p.Terminal.Out, &f); err != nil {
		return err
	}
	if f.Level == 0 {
		return nil
	}
	return &terminal.Problem{Code: f.Level, What: f.Summary, Reported: true}
}

func printCheckText(w io.Writer, f *checkResult) error {
	_, err := fmt.Fprintf(w, "%s: %s\n", f.State, f.Summary)
	return err
}

// printCheckNagios prints the Nagios plug-in format: a status line, "|", then the measurements.
func printCheckNagios(w io.Writer, f *checkResult) error {
	var measurements []string
	for _, v := range f.Measurements {
		measurements = append(measurements, v.Name+"="+output.Decimal(v.Value))
	}
	line := strings.ToUpper("millrace " + f.Check + " " + f.State)
	_, err := fmt.Fprintf(w, "%s - %s | %s\n", line, strings.ReplaceAll(f.Summary, "|", "/"), strings.Join(measurements, " "))
	return err
}

// printCheckPrometheus prints metrics for the node exporter's textfile collector.
func printCheckPrometheus(w io.Writer, f *checkResult) error {
	labels := fmt.Sprintf("check=%q", f.Check)
	if f.Subject != "" {
		labels += fmt.Sprintf(",subject=%q", f.Subject)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "# HELP millrace_check_level 0 ok, 1 warning, 2 critical, 3 unknown.\n# TYPE millrace_check_level gauge\nmillrace_check_level{%s} %d\n", labels, f.Level)
	if len(f.Measurements) > 0 {
		b.WriteString("# HELP millrace_check_figure What the check looked at.\n# TYPE millrace_check_figure gauge\n")
	}
	for _, v := range f.Measurements {
		fmt.Fprintf(&b, "millrace_check_figure{%s,figure=%q} %s\n", labels, v.Name, output.Decimal(v.Value))
	}
	_, err := io.WriteString(w, b.String())
	return err
}
