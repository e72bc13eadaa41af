package config

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/internal/usertext"
)

// ErrUnknownKey means that a source sets an unknown key. That stops the start, because an
// ignored typo in a limit would be noticed too late.
var ErrUnknownKey = errors.New("unknown configuration key")

// Load lays the sources over defaults: the TOML file at path (none if empty),
// the environment (in the form of os.Environ), then the flags that were given.
func Load(defaults Config, path string, environ []string, flags *pflag.FlagSet) (Config, error) {
	l, err := read(path, environ, flags)
	if err != nil {
		return Config{}, err
	}
	defaults.Image = l.readImage(environ)
	c, err := l.over(defaults)
	if err != nil {
		return Config{}, err
	}
	c.Warnings = append(l.ignored(), l.withoutPort(&c)...)
	return c, errors.Join(l.checkMisspelt(environ), l.located(c.Validate()))
}

// givenValue is what one source says about a setting.
type givenValue struct {
	texts  []string
	list   bool   // the texts are list items, not typed values
	source string // "flag --join"
	place  string // the same, with the line of a file
}

// A source maps the keys of settings to what it says about them.
type source map[string]givenValue

// layers are the sources; an earlier one beats the later ones.
type layers [5]source

// The order of the layers.
const (
	byFlags = iota
	byVariables
	byFile
	byPackage
	byRabbitMQ
)

func read(path string, environ []string, flags *pflag.FlagSet) (layers, error) {
	file := source{}
	if path != "" {
		var err error
		if file, err = readFile(path); err != nil {
			return layers{}, err
		}
	}
	variables, defaults, err := readEnvironment(environ)
	return layers{byFlags: readFlags(flags), byVariables: variables, byFile: file, byPackage: defaults}, err
}

// of returns the value that applies to a setting, if any source sets it. Only texts and
// lists can be empty, so an empty number counts as not set.
func (l layers) of(s setting) (g givenValue, ok bool) {
	for _, source := range l {
		if g, ok := source[s.key]; ok && (s.textual() || strings.TrimSpace(strings.Join(g.texts, "")) != "") {
			return g, true
		}
	}
	return givenValue{source: sourceDefault}, false
}

// over lays the sources over defaults.
func (l layers) over(defaults Config) (Config, error) {
	c := defaults
	var problems []error
	for _, s := range c.settings() {
		if g, ok := l.of(s); ok {
			problems = append(problems, s.put(g))
		}
	}
	if _, flagged := l[byFlags]["data.dir"]; !flagged {
		if g, ok := l[byPackage]["data.dir"]; ok && g.texts[0] != c.DataDir {
			c.DefaultDataDir = g.texts[0]
		}
	}
	return c, errors.Join(problems...)
}

// located adds the value's source to each problem that Validate reports. A problem starts
// with the setting's key.
func (l layers) located(err error) error {
	var all complaints
	for _, problem := range apart(err) {
		all.add(func() error {
			key, _, _ := strings.Cut(problem.Error(), ":")
			key, _, _ = strings.Cut(key, " ")
			for _, source := range l {
				if g, ok := source[key]; ok {
					return fmt.Errorf("%w (%s)", problem, g.place)
				}
			}
			return problem
		})
	}
	return all.err()
}

// apart undoes errors.Join.
func apart(err error) (all []error) {
	var joined interface{ Unwrap() []error }
	switch {
	case errors.As(err, &joined):
		for _, each := range joined.Unwrap() {
			all = append(all, apart(each)...)
		}
	case err != nil:
		all = append(all, err)
	}
	return all
}

// readEnvironment reads the MILLRACE_ variables. It ignores an unknown one without a double
// underscore: the CLI has its own (MILLRACE_ADDR), and Kubernetes sets MILLRACE_PORT and
// others for a service of that name. An empty variable counts as not set, because scripts
// and Compose files pass unset values that way.
func readEnvironment(environ []string) (variables, defaults source, _ error) {
	variables = source{}
	defaults = source{}
	byName := settingsBy(setting.env)
	var unknown complaints
	for _, line := range environ {
		name, value, _ := strings.Cut(line, "=")
		if !strings.HasPrefix(name, envPrefix) {
			continue
		}
		into := variables
		prefix := envPrefix
		if strings.HasPrefix(name, defaultPrefix) {
			into = defaults
			prefix = defaultPrefix
		}
		s, ok := byName[envPrefix+strings.TrimPrefix(name, prefix)]
		switch {
		case ok && !isEmptyVariable(value):
			by := "variable " + name
			into[s.key] = givenValue{texts: []string{s.unquoted(value)}, source: by, place: by}
		case !ok && strings.Contains(name, "__"):
			known := func(s setting) string { return s.variable(prefix) }
			unknown.add(func() error {
				return unknownKey(name, "the environment", usertext.Nearest(name, names(known), typosMax))
			})
		}
	}
	return variables, defaults, unknown.err()
}

// isEmptyVariable also holds for "$A,$B" with both unset.
func isEmptyVariable(value string) bool { return strings.Trim(value, ", \t\r\n\"'") == "" }

// unquoted strips the quotes, spaces and carriage returns that some readers of environment
// files leave around a value. It keeps them if a path of that exact name exists.
func (s setting) unquoted(value string) string {
	if s.secret {
		return value
	}
	if s.path {
		if _, err := os.Stat(value); err == nil {
			return value
		}
	}
	return withoutQuotes(strings.TrimSpace(value))
}

func withoutQuotes(value string) string {
	for _, quote := range []string{`"`, `'`} {
		inner := strings.TrimSuffix(strings.TrimPrefix(value, quote), quote)
		if value == quote+inner+quote && !strings.Contains(inner, quote) {
			return inner
		}
	}
	return value
}

func unknownKey(key, source, near string) error {
	if near != "" {
		return fmt.Errorf("%w %q in %s; did you mean %q?", ErrUnknownKey, key, source, near)
	}
	return fmt.Errorf("%w %q in %s", ErrUnknownKey, key, source)
}

// complaintsMax bounds the problems reported for one source. The first few are enough to
// recognize a wrong file.
const complaintsMax = 10

// complaints collects the problems of a source.
type complaints struct {
	told []error
	more int
}

func (c *complaints) add(problem func() error) {
	if len(c.told) == complaintsMax {
		c.more++
		return
	}
	c.told = append(c.told, problem())
}

func (c *complaints) err() error {
	if c.more > 0 {
		return errors.Join(append(c.told, fmt.Errorf("and %d more", c.more))...)
	}
	return errors.Join(c.told...)
}

// typosMax is how many edits an unknown key may be from the key that an error suggests.
const typosMax = 3
