package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/internal/usertext"
)

// sourceDefault is the source of a value that nobody set.
const sourceDefault = "default"

// hidden is shown in place of a password.
const hidden = "(hidden)"

// Effective is the value of a setting after all sources are applied.
type Effective struct {
	Key    string `json:"key"`
	Value  any    `json:"value"`
	Source string `json:"source"` // default, or what set it
	// Set is false if no source has set the value.
	Set bool `json:"set"`
}

// Explain is like Load, but also reports the source of each setting. If Validate fails, it
// returns the whole list together with the error.
func Explain(defaults Config, path string, environ []string, flags *pflag.FlagSet) ([]Effective, error) {
	l, err := read(path, environ, flags)
	if err != nil {
		return nil, err
	}
	defaults.Image = l.readImage(environ)
	c, err := l.over(defaults)
	if err != nil {
		return nil, err
	}
	var all []Effective
	for _, s := range c.settings() {
		g, set := l.of(s)
		all = append(all, Effective{s.key, s.shown(), g.source, set})
	}
	return all, l.located(c.Validate())
}

// Shown returns the value of each setting for display. It hides passwords.
func (c *Config) Shown() map[string]any {
	values := map[string]any{}
	for _, s := range c.settings() {
		values[s.key] = s.shown()
	}
	return values
}

// shown returns the setting's value for display. Durations become text.
func (s setting) shown() any {
	switch v := s.field.(type) {
	case *string:
		if s.secret && *v != "" {
			return hidden
		}
		if s.url {
			return withoutUser(*v)
		}
		return *v
	case *int:
		return *v
	case *uint32:
		return *v
	case *int64:
		return *v
	case *[]string:
		return append([]string{}, *v...)
	case fmt.Stringer:
		return v.String()
	}
	panic("no form for setting " + s.key)
}

// withoutUser hides all between a URL's scheme and its last @. A parser would end too early, because a secret key may hold slashes.
func withoutUser(url string) string {
	at := strings.LastIndexByte(url, '@')
	if at < 0 || strings.HasPrefix(url, "file:///") {
		return url
	}
	if scheme, _, found := strings.Cut(url[:at], "://"); found {
		return scheme + "://" + hidden + url[at:]
	}
	return hidden + url[at:]
}

// written is like shown, but gives a size its unit.
func (s setting) written() any {
	if n, ok := usertext.Size(fmt.Sprint(s.shown())); ok && s.size {
		return usertext.SizeText(n)
	}
	return s.shown()
}

// Template is a TOML file with every setting of a server, each commented out at
// its default.
func Template() string {
	defaults := Server()
	var b strings.Builder
	b.WriteString("# Settings of `millrace server`, each at its default. A flag beats the\n# environment, the environment this file; millrace config validate checks it.\n")
	table := ""
	for _, s := range slices.SortedStableFunc(slices.Values(defaults.settings()), func(a, b setting) int {
		return strings.Compare(a.table(), b.table())
	}) {
		if t := s.table(); t != table {
			table = t
			fmt.Fprintf(&b, "\n[%s]\n", table)
		}
		fmt.Fprintf(&b, "# %s\n", s.help())
		fmt.Fprintf(&b, "#%s = %s\n", strings.TrimPrefix(s.key, prefixOf(table)), literal(s.written()))
	}
	return b.String()
}

// table returns the setting's TOML table. Settings without a table come first.
func (s setting) table() string {
	if at := strings.LastIndexByte(s.key, '.'); at >= 0 {
		return s.key[:at]
	}
	return ""
}

func prefixOf(table string) string {
	if table == "" {
		return ""
	}
	return table + "."
}

// literal is a value in TOML.
func literal(value any) string {
	switch v := value.(type) {
	case string:
		return fmt.Sprintf("%q", v)
	case []string:
		var quoted []string
		for _, text := range v {
			quoted = append(quoted, literal(text))
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	}
	return fmt.Sprint(value)
}
