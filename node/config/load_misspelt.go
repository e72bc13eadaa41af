package config

import "strings"

// checkMisspelt refuses each variable that would be a setting with two underscores in place of one. readEnvironment
// must ignore those, and a node that started without the setting might let guest in, or make no backup.
//
// A start script may keep a value in such a variable, and pass it on as a flag. So a setting that is given anyway
// is no mistake. The error leaves the value out, because it may be a password.
func (l layers) checkMisspelt(environ []string) error {
	chosen := l
	chosen[byPackage] = nil // the user's variable was meant to replace such a default
	meant := map[string]string{}
	for _, s := range new(Config).settings() {
		for prefix, sources := range map[string]layers{envPrefix: chosen, defaultPrefix: l} {
			right := s.variable(prefix)
			if _, given := sources.of(s); !given && strings.Contains(right, "__") {
				meant[strings.ReplaceAll(right, "__", "_")] = right
			}
		}
	}
	var misspelt complaints
	for _, line := range environ {
		name, value, _ := strings.Cut(line, "=")
		if right, isNear := meant[name]; isNear && !isEmptyVariable(value) {
			misspelt.add(func() error { return unknownKey(name, "the environment", right) })
		}
	}
	return misspelt.err()
}
