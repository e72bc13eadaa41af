package cli

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/node/config"
)

// The commands, flags, settings and variables in the README, the guides and the reference's recipes exist.
func TestGuides_nameWhatExists(t *testing.T) {
	guides, err := filepath.Glob("../../../docs/*.md")
	if len(guides) == 0 {
		t.Fatalf("no guides: %v", err)
	}
	for _, page := range []string{"access", "automation", "compatibility", "kafka", "kafka-applications", "kubernetes", "mirrors", "super-streams"} {
		guides = append(guides, "../../../docs/reference/"+page+".md")
	}
	checker := newGuideChecker(t)
	for _, page := range append(guides, "../../../README.md", "../../../SECURITY.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range checker.unknown(string(text)) {
			t.Errorf("%s names what does not exist: %s", page, name)
		}
	}
}

func TestGuideChecker(t *testing.T) {
	checker := newGuideChecker(t)
	for text, want := range map[string]int{
		"`millrace stream list --sort -messages -o json | jq -r .` `--dry-run` `bucket.url`":  0,
		"```sh\nsystemctl stop millrace --now # millrace is down\n```":                        0,
		"```console\n$ millrace version\nmillrace devel\n```":                                 0,
		"`millrace strem list` `millrace stream\nlust` `millrace status --max-age 1d -Z`":     4,
		"```console\n$ seq 3 | bin/millrace publish 'a|b' \\\n  --gone\n```":                  1,
		"```sh\nsudo millrace gone\nkubectl exec a -- millrace gone\nA=b millrace gone\n```":  3,
		"`--gone` `bucket.gone` `stream.gone = 1` MILLRACE_GONE MILLRACE_BUCKET__GONE=1":      5,
		"MILLRACE_ADDR MILLRACE_DEFAULT_DATA__DIR\n```toml\n[bucket]\ninterval = \"1m\"\n```": 0,
		"```toml\n[bucket]\ngone = 1\n```\n```toml\nbucket.interval = \"soon\"\n```":          2,
		"```sh\ntee millrace.toml <<'END'\ngone = 1\nEND\n```":                                1,
	} {
		if got := checker.unknown(text); len(got) != want {
			t.Errorf("%s: found %q, want %d mistakes", text, got, want)
		}
	}
}

// foreignNames look like ours, but are flags of Docker and Kafka's tools, settings of Kafka, a file, and a prefix of variables.
var foreignNames = []string{"--env", "--bootstrap-server", "--shift-by", "retention.ms", "retention.bytes", "node.json", "MILLRACE_BUCKET"}

var (
	fencedCode      = regexp.MustCompile("(?s)```(\\w*)\n(.*?)```")
	inlineCode      = regexp.MustCompile("`([^`]+)`")
	settingsText    = regexp.MustCompile("(?s)(?:```toml|\\.toml <<'END')\n(.*?)(?:```|END\n)")
	settingName     = regexp.MustCompile(`^(([a-z]+)\.[a-z_.]*[a-z])(?:$|[ =:])`)
	flagName        = regexp.MustCompile(`^--[a-z][a-z0-9-]*`)
	variableName    = regexp.MustCompile(`MILLRACE_\w+`)
	quotedArgument  = regexp.MustCompile(`'[^']*'|"[^"]*"`)
	millraceCommand = regexp.MustCompile(`(?:^|[$|;&(]|sudo(?: -u \S+)?| --|exec(?: -\w+)* \S+|\w=\S+ )\s*(?:\S*bin/|\./)?millrace ([^|;&)#<>]*)`)
)

// A guideChecker finds the names in a page that the binary does not know.
type guideChecker struct {
	t        *testing.T
	root     *cobra.Command
	known    map[string]bool // flags of any command, settings, and variables that the help names
	sections map[string]bool // the first words of the settings
}

func newGuideChecker(t *testing.T) *guideChecker {
	root := newRoot(&terminal.Terminal{Getenv: func(string) string { return "" }})
	root.InitDefaultHelpCmd()
	g := &guideChecker{t: t, root: root, known: map[string]bool{}, sections: map[string]bool{}}
	g.learn(root)
	defaults := config.Server()
	for key := range defaults.Shown() {
		section, _, _ := strings.Cut(key, ".")
		g.sections[section] = true
		variable := strings.ToUpper(strings.ReplaceAll(key, ".", "__"))
		for _, name := range []string{key, "MILLRACE_" + variable, "MILLRACE_DEFAULT_" + variable} {
			g.known[name] = true
		}
	}
	return g
}

func (g *guideChecker) learn(cmd *cobra.Command) {
	cmd.InitDefaultHelpFlag()
	cmd.Flags().VisitAll(func(f *pflag.Flag) { g.known["--"+f.Name] = true })
	for _, name := range variableName.FindAllString(cmd.Long+" "+cmd.Flags().FlagUsages(), -1) {
		g.known[name] = true
	}
	for _, below := range cmd.Commands() {
		g.learn(below)
	}
}

func (g *guideChecker) unknown(page string) []string {
	names := variableName.FindAllString(page, -1)
	lines := shellLines(page)
	for _, span := range inlineCode.FindAllStringSubmatch(fencedCode.ReplaceAllString(page, ""), -1) {
		lines = append(lines, strings.ReplaceAll(span[1], "\n", " "))
		names = append(names, flagName.FindAllString(span[1], 1)...)
		if key := settingName.FindStringSubmatch(span[1]); key != nil && g.sections[key[2]] {
			names = append(names, key[1])
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return g.known[name] || slices.Contains(foreignNames, name) })
	for _, line := range lines {
		for _, call := range millraceCommand.FindAllStringSubmatch(quotedArgument.ReplaceAllString(line, "TEXT"), -1) {
			names = append(names, g.unknownInCall(strings.Fields(call[1]))...)
		}
	}
	for _, block := range settingsText.FindAllStringSubmatch(page, -1) {
		if err := g.parseSettings(block[1]); err != nil {
			names = append(names, err.Error())
		}
	}
	return names
}

// shellLines returns the commands in a page's code blocks, without their output.
func shellLines(page string) (lines []string) {
	for _, block := range fencedCode.FindAllStringSubmatch(page, -1) {
		for line := range strings.Lines(strings.ReplaceAll(block[2], "\\\n", " ")) {
			if block[1] == "sh" || strings.HasPrefix(strings.TrimSpace(line), "$ ") {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

func (g *guideChecker) unknownInCall(words []string) (names []string) {
	cmd, args, _ := g.root.Find(words) // an unknown command stays in args
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		word, _, hasValue := strings.Cut(args[i], "=")
		var f *pflag.Flag
		switch {
		case strings.HasPrefix(word, "--"):
			f = cmd.Flags().Lookup(word[2:])
		case len(word) == 2 && word[0] == '-':
			f = cmd.Flags().ShorthandLookup(word[1:])
		case cmd.HasSubCommands() && word != strings.ToUpper(word): // capitals are a placeholder
			return []string{cmd.CommandPath() + " " + word}
		default:
			continue
		}
		if f == nil {
			names = append(names, cmd.CommandPath()+" "+word)
		} else if f.NoOptDefVal == "" && !hasValue {
			i++
		}
	}
	return names
}

// parseSettings checks the keys and the types of their values. An excerpt need not be a valid configuration.
func (g *guideChecker) parseSettings(text string) error {
	path := filepath.Join(g.t.TempDir(), "millrace.toml")
	written := os.WriteFile(path, []byte(text), 0o600)
	if parsed, err := config.Explain(config.Server(), path, nil, new(pflag.FlagSet)); parsed == nil {
		return errors.Join(written, err)
	}
	return written
}
