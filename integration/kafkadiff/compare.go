package kafkadiff

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A Difference is a field of one step's answer that the two brokers don't agree on.
type Difference struct {
	Step            Step
	Path            string
	Kafka, Millrace string

	index   int // of the step
	program *Program
	answers []Answer // Kafka's
}

func (d Difference) String() string {
	return fmt.Sprintf("seed %d, step %d: %s is %s on Kafka, and %s on Millrace\n\t%v", d.program.Seed, d.index, d.Path, d.Kafka, d.Millrace, d.Step)
}

// A Result is the comparison of one or more programs.
type Result struct {
	// Faults are the differences that the table does not accept.
	Faults []Difference
	// Accepted counts the differences of each row.
	Accepted map[string]int
	// Calls counts the steps with a compared field, by the names of [NamesOf].
	Calls map[string]int
	// Steps were run. Of their fields, Compared were compared, and Skipped belonged to something that differed already.
	Steps, Compared, Skipped int
}

// Compare adds a program's answers to the result.
//
// Some differences leave the brokers in different states, as when only one of them creates a topic. From then on,
// the fields about that topic, partition, group or offset are skipped, and the rest of the program still counts.
// A fault does the same, so that its consequences are not reported as further faults.
func (r *Result) Compare(p Program, kafka, millrace []Answer) {
	if r.Accepted == nil {
		r.Accepted = map[string]int{}
		r.Calls = map[string]int{}
	}
	var diverged []string
	for i, step := range p.Steps {
		r.Steps++
		before := r.Compared
		var now []string
		for _, path := range comparablePaths(kafka[i], millrace[i]) {
			d := Difference{Step: step, Path: path, Kafka: cmp.Or(kafka[i][path], absent), Millrace: cmp.Or(millrace[i][path], absent), index: i, program: &p, answers: kafka}
			if slices.ContainsFunc(diverged, d.dependsOn) {
				r.Skipped++
				continue
			}
			r.Compared++
			if d.Kafka == d.Millrace {
				continue
			}
			row, m := rowFor(d)
			diverges := step.changes()
			if row == nil {
				r.Faults = append(r.Faults, d)
			} else {
				r.Accepted[row.title]++
				diverges = m.diverges
			}
			if diverges {
				now = append(now, d.subjects()...)
			}
		}
		diverged = append(diverged, now...)
		for _, call := range step.calls() {
			r.Calls[call] += min(r.Compared-before, 1)
		}
	}
}

// deciding are the fields that make their neighbours meaningless if they differ. The first one counts.
var deciding = []string{outcome, "listed", code}

// comparablePaths returns the paths of two answers, without those below a deciding field that differs.
func comparablePaths(x, y Answer) []string {
	all := maps.Clone(x)
	maps.Copy(all, y)
	paths := slices.Sorted(maps.Keys(all))
	for _, field := range deciding {
		for _, decisive := range slices.Clone(paths) {
			parent, name := splitPath(decisive)
			decides := name == field && x[decisive] != y[decisive]
			if decides && slices.Contains(paths, decisive) { // unless a wider one has removed it
				paths = slices.DeleteFunc(paths, func(path string) bool { return path != decisive && strings.HasPrefix(path, parent) })
			}
		}
	}
	return paths
}

// dependsOn reports whether a field's value depends on some subjects. Whether a stopped group exists depends on each
// of its offsets.
func (d Difference) dependsOn(subjects string) bool {
	const found, notFound = "0", "69"
	group, field := splitPath(d.Path)
	onlyOneFinds := d.Kafka == found && d.Millrace == notFound || d.Kafka == notFound && d.Millrace == found
	showsExistence := field == code && onlyOneFinds || field == "listed" || field == "State" || field == "ProtocolType"
	if showsExistence && strings.HasPrefix(group, "group(") && strings.HasPrefix(subjects, group+"topic(") {
		return true
	}
	return isAbout(d.Path, subjects)
}

// isAbout reports whether a path has all of some subjects.
func isAbout(path, subjects string) bool {
	for subject := range strings.FieldsSeq(subjects) {
		if !strings.Contains(path, subject+" ") {
			return false
		}
	}
	return true
}

// subjects returns what a difference is about, as in `topic("p7.a") partition(0)`. If the field belongs to the whole
// answer, that is all that the request names.
func (d Difference) subjects() (list []string) {
	paths := []string{d.Path}
	if subjectsOf(d.Path) == "" {
		paths = d.Step.paths()
	}
	for _, path := range paths {
		if subjects := subjectsOf(path); subjects != "" {
			list = append(list, subjects)
		}
	}
	return list
}

func subjectsOf(path string) string {
	return strings.Join(slices.DeleteFunc(strings.Fields(path), func(word string) bool {
		kind, _, _ := strings.Cut(word, "(")
		return kind != "group" && kind != "topic" && kind != "partition"
	}), " ")
}
