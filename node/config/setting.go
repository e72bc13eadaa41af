package config

import "strings"

// A setting is one key of the configuration, bound to its field in one Config.
type setting struct {
	form
	key      string
	field    any    // a pointer
	reset    func() // gives the field its default
	usage    string
	fallback string // describes the value that applies while the setting is empty
}

func row[T any](key string, field *T, standard T, f form, usage string) setting {
	return setting{form: f, key: key, field: field, reset: func() { *field = standard }, usage: usage}
}

// brokerRow declares a field of broker.Config. The broker has its default and the range of its
// numbers, because it also applies them to a Config that no Load has seen.
func brokerRow(key string, field any, f form, usage string) setting {
	return setting{form: f, key: key, field: field, reset: func() {}, usage: usage}
}

func (s setting) ifEmpty(fallback string) setting {
	s.fallback = fallback
	return s
}

// help returns the setting's usage text with its fallback.
func (s setting) help() string {
	if s.fallback != "" && s.shown() == "" {
		return s.usage + " (default: " + s.fallback + ")"
	}
	return s.usage
}

// flag is the name of the key's flag: stream.frame_max is --stream-frame-max.
func (s setting) flag() string { return strings.NewReplacer(".", "-", "_", "-").Replace(s.key) }

const (
	envPrefix = "MILLRACE_"
	// defaultPrefix begins the variables that change a default, and so yield to the file.
	defaultPrefix = envPrefix + "DEFAULT_"
)

// env is the name of the key's variable: stream.frame_max is MILLRACE_STREAM__FRAME_MAX.
func (s setting) env() string { return s.variable(envPrefix) }

func (s setting) variable(prefix string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(s.key, ".", "__"))
}

// keys lists the keys of all settings.
var keys = names(func(s setting) string { return s.key })

func names(of func(setting) string) (all []string) {
	for _, s := range new(Config).settings() {
		all = append(all, of(s))
	}
	return all
}

// settingsBy finds settings by their flags or variables.
func settingsBy(name func(setting) string) map[string]setting {
	all := map[string]setting{}
	for _, s := range new(Config).settings() {
		all[name(s)] = s
	}
	return all
}
