package applications

import (
	"fmt"
	"slices"
	"strings"
)

// Received has the numbers that an application has received in each of its runs.
type Received [runs][]int

// Results are by the application's name.
type Results map[string]Received

// withoutEarly leaves out each run's early batch. A group may miss it on another broker, and so by chance.
func (r Received) withoutEarly() Received {
	for run := range r {
		r[run] = slices.DeleteFunc(slices.Clone(r[run]), func(n int) bool { return n >= early(run).from && n <= early(run).to })
	}
	return r
}

func (r Received) all() []int { return slices.Sorted(slices.Values(slices.Concat(r[:]...))) }

func (r Received) repeats() int { return len(r.all()) - len(slices.Compact(r.all())) }

func (r Received) String() string {
	var parts []string
	for _, numbers := range r {
		parts = append(parts, strings.Trim(fmt.Sprint(numbers), "[]"))
	}
	return strings.Join(parts, " / ")
}

// MissedEarly returns the applications that have missed a message although they had subscribed before it.
func MissedEarly(client string, got Results) (names []string) {
	for _, a := range All(client) {
		for run, numbers := range got[a.Name()] {
			if fed := a.Start != "idle" || run > 0; fed && !slices.Contains(numbers, early(run).from) {
				names = append(names, a.Name())
			}
		}
	}
	return slices.Compact(names)
}

// Differences describes where two brokers have delivered different messages.
func Differences(client string, got, want Results) (list []string) {
	for _, a := range All(client) {
		wanted := want[a.Name()].withoutEarly()
		if g, w := got[a.Name()].withoutEarly().String(), wanted.String(); g != w && g != a.withoutRace(wanted).String() {
			list = append(list, fmt.Sprintf("%s gets %s instead of %s", a.Name(), g, w))
		}
	}
	return list
}

// withoutRace leaves out what a Java group has received before its start in its first run. That happens by chance, if
// manual tracking stores its 0 before the broker activates the member. The reference lists this difference.
func (a Application) withoutRace(r Received) Received {
	if a.Client == "java" && a.Kind == "group" && a.Tracking == "manual" {
		r[0] = slices.DeleteFunc(slices.Clone(r[0]), func(n int) bool { return n < a.firstWanted() })
	}
	return r
}

// Regressions describes the applications that miss a message which they ask for and got from one of the releases, or
// that get more repeats than from the newest release.
func Regressions(client string, got Results, oldestFirst ...Results) (list []string) {
	for _, a := range All(client) {
		now := got[a.Name()]
		for _, release := range oldestFirst {
			before := release[a.Name()]
			if slices.ContainsFunc(before.all(), func(n int) bool { return n >= a.firstWanted() && !slices.Contains(now.all(), n) }) {
				list = append(list, fmt.Sprintf("%s misses messages: it gets %s, and got %s", a.Name(), now, before))
			}
		}
		if before := oldestFirst[len(oldestFirst)-1][a.Name()]; now.withoutEarly().repeats() > before.withoutEarly().repeats() {
			list = append(list, fmt.Sprintf("%s repeats more: it gets %s, and got %s", a.Name(), now, before))
		}
	}
	return list
}
