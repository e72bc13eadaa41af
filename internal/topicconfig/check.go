package topicconfig

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Find looks a config up.
func Find(name string) (Config, bool) {
	at, found := slices.BinarySearchFunc(All, name, func(c Config, name string) int { return strings.Compare(c.Name, name) })
	if !found {
		return Config{}, false
	}
	return All[at], true
}

// Check names the first config, by name, that is unknown or has a value which is refused.
func Check(configs map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		err := errors.New("no topic config has this name")
		if c, known := Find(name); known {
			err = c.check(strings.TrimSpace(configs[name]))
		}
		if err != nil {
			return Refusal(name, configs[name], err)
		}
	}
	return nil
}

// Refusal says why a value is refused. It escapes control characters, because the text may reach a terminal.
func Refusal(name, value string, why error) error {
	config := strconv.Quote(fmt.Sprintf("%.100s=%.100s", name, value))
	return fmt.Errorf("%s is not supported: %w", config[1:len(config)-1], why)
}

// Items splits the value of a List.
func Items(value string) (items []string) {
	if strings.TrimSpace(value) == "" {
		return nil
	}
	for item := range strings.SplitSeq(value, ",") {
		items = append(items, strings.TrimSpace(item))
	}
	return items
}

func between(least, most int64) func(string) error {
	return func(value string) error {
		if n, err := strconv.ParseInt(value, 10, 64); err != nil || n < least || n > most {
			return fmt.Errorf("use a whole number from %d to %d", least, most)
		}
		return nil
	}
}

func oneOf(values ...string) func(string) error {
	return func(value string) error {
		if !slices.Contains(values, value) {
			return fmt.Errorf("use one of %s", strings.Join(values, ", "))
		}
		return nil
	}
}

func boolean(value string) error { return oneOf("true", "false")(strings.ToLower(value)) }

// decimal leaves out the infinities, hexadecimal digits and underscores that ParseFloat takes.
var decimal = regexp.MustCompile(`^[+-]?[\d.]+([eE][+-]?\d+)?$`)

func ratio(value string) error {
	if x, err := strconv.ParseFloat(value, 64); err != nil || !decimal.MatchString(value) || x < 0 || x > 1 {
		return errors.New("use a number from 0 to 1")
	}
	return nil
}

func gzipLevel(value string) error {
	if between(1, 9)(value) != nil && between(-1, -1)(value) != nil {
		return errors.New("use a level from 1 to 9, or -1")
	}
	return nil
}

var releaseOfKafka = regexp.MustCompile(`^[0-3]\.\d+(\.\d+){0,2}(-IV\d+)?$`)

func formatVersion(value string) error {
	if !releaseOfKafka.MatchString(value) {
		return errors.New("use a release of Kafka before 4, such as 3.0-IV1")
	}
	return nil
}

var throttledReplica = regexp.MustCompile(`^(\d+:\d+)?$`)

func throttledReplicas(value string) error {
	if value != "*" && slices.ContainsFunc(Items(value), func(item string) bool { return !throttledReplica.MatchString(item) }) {
		return errors.New("use * or a list of PARTITION:BROKER")
	}
	return nil
}

func cleanupPolicies(value string) error {
	if slices.ContainsFunc(Items(value), func(p string) bool { return p != "compact" && p != "delete" }) {
		return errors.New("use delete, compact, both, or an empty list")
	}
	return nil
}

// alwaysOff is the row of a feature that Millrace lacks.
func alwaysOff(name, why string) Config {
	return Config{name, Boolean, "false", func(value string) error {
		if !strings.EqualFold(value, "false") {
			return fmt.Errorf("%s, so only false is possible", why)
		}
		return nil
	}}
}

// unlimited is the row of a limit that Millrace does not enforce. most is its value for no limit.
func unlimited(name string, kind Type, most int64, why string) Config {
	return Config{name, kind, strconv.FormatInt(most, 10), func(value string) error {
		if between(most, most)(value) != nil {
			return fmt.Errorf("%s, so only %d is possible", why, most)
		}
		return nil
	}}
}
