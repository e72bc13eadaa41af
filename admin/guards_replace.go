package admin

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/usertext"
)

// This file tells a caller what a change replaces, and which limits are in force afterwards.

// shownValues describe a policy, a permission or the like, by the names of their flags. A missing value is none.
type shownValues map[string]string

// replaceFindings lists the values that differ. before is nil if nothing is replaced.
func replaceFindings(what string, before, after shownValues) []Finding {
	if before == nil {
		return nil
	}
	all := maps.Clone(before)
	maps.Copy(all, after)
	var changes []string
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if before[key] != after[key] {
			changes = append(changes, fmt.Sprintf("%s from %s to %s", key, cmp.Or(before[key], "none"), cmp.Or(after[key], "none")))
		}
	}
	if changes == nil {
		return nil
	}
	return []Finding{note(FindingReplace, "this changes %s: %s", what, strings.Join(changes, "; "))}
}

// patternText does not escape, because a pattern's doubled backslashes would be another pattern.
func patternText[T ~string](pattern T) string {
	return when(pattern != "", catalog.Quoted(string(pattern)))
}

// forbidReplacing reads ?replace=false, and then sets a command's OnlyNew. It tries the command first, because the flag
// can't be sent while a node runs release 0.10.
func (r *Request) forbidReplacing(view *catalog.State, command catalog.Body, onlyNew *bool) error {
	switch r.Query("replace") {
	case "", "true":
		return nil
	case "false":
		*onlyNew = true
		_, trial, _ := view.Do(catalog.Command{Body: command})
		*onlyNew = view.Agreed() >= catalog.Release011
		if err := trial.Err(); errors.Is(err, catalog.ErrExists) {
			return err
		}
		return nil
	}
	return fmt.Errorf("%w: replace must be true or false", ErrBadQuery)
}

// A shownLimit is a retention limit in words.
type shownLimit struct {
	argument, flag string
	value          string // empty for no limit
	from           catalog.Source
}

func (l shownLimit) String() string {
	isDeclared := l.from == catalog.Source{Kind: catalog.ByArgument}
	return cmp.Or(l.value, "none") + when(!isDeclared && l.value != "", " "+l.from.String())
}

func shownLimitsOf(s *catalog.Stream) [2]shownLimit {
	r := s.Retention()
	return [...]shownLimit{
		{"max-age", "max-age", ageText(r.MaxAge), r.AgeFrom},
		{"max-length-bytes", "max-bytes", when(r.BytesFloor, "at least ") + sizeText(r.MaxLengthBytes), r.BytesFrom},
	}
}

func ageText(maxAge string) string {
	seconds, ok := catalog.ParseAge(maxAge)
	if !ok || seconds > int64(math.MaxInt64/time.Second) {
		return maxAge
	}
	return usertext.AgeText(time.Duration(seconds) * time.Second)
}

func sizeText(bytes int64) string { return when(bytes > 0, usertext.SizeText(bytes)) }

func limitValues(s *catalog.Stream) shownValues {
	values := shownValues{}
	for _, l := range shownLimitsOf(s) {
		values[l.flag] = l.String()
	}
	return values
}

// capFindings names the operator policy that overrides a limit. isAsked selects the limits that the change is about, as
// they would be without that policy.
func capFindings(s *catalog.Stream, isAsked func(shownLimit) bool) (list []Finding) {
	free := *s
	free.OperatorPolicy = catalog.Rule{}
	asked := shownLimitsOf(&free)
	for i, l := range shownLimitsOf(s) {
		if l.from.Kind == catalog.ByOperatorPolicy && l.value != asked[i].value && isAsked(asked[i]) {
			list = append(list, note(FindingCapped, "operator policy %q keeps %s at %s, instead of %s", l.from.Policy, l.flag, l.value, cmp.Or(asked[i].value, "no limit")))
		}
	}
	return list
}
