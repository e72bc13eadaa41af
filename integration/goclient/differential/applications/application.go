package applications

import (
	"fmt"
	"strings"
)

// An Application is one way to consume a stream.
type Application struct {
	Client   string // go, java, javascript or python
	Kind     string // unnamed, named or group
	Tracking string // none, automatic, manual, or database for offsets that the application keeps by itself
	// Start applies while the application has no offset: first, next, offset or time. With idle it is next, and
	// the first run gets no message, so it has none to store.
	Start string
}

// StoreNothing matches the names of the applications that store no offset in the broker.
const StoreNothing = "-(none|database)-"

// All returns a client's applications.
func All(client string) (all []Application) {
	for _, kind := range []string{"unnamed", "named", "group"} {
		// Java's manual tracking stores 0 after a pause, and release 0.6 activates no member while its connection keeps
		// subscribing. Those groups come last, so that its results don't depend on the machine's speed.
		for _, tracking := range []string{"none", "automatic", "database", "manual"} {
			needsName := tracking == "automatic" || tracking == "manual"
			lacking := client != "go" && client != "java" && tracking == "automatic"
			if lacking || needsName && kind == "unnamed" {
				continue
			}
			for _, start := range []string{"first", "next", "idle", "offset", "time"} {
				all = append(all, Application{Client: client, Kind: kind, Tracking: tracking, Start: start})
			}
		}
	}
	return all
}

// Name is that of the application's stream and consumer.
func (a Application) Name() string {
	return strings.Join([]string{a.Client, a.Kind, a.Tracking, a.Start}, "-")
}

// line tells a program where the application starts. saved follows the last offset of its earlier runs, or is 0.
func (a Application) line(saved uint64, timeMS int64) string {
	start := map[string]string{"first": "first 0", "next": "next 0", "idle": "next 0", "offset": fmt.Sprint("offset ", startOffset), "time": fmt.Sprint("time ", timeMS)}[a.Start]
	if a.Tracking == "database" && saved > 0 {
		start = fmt.Sprint("offset ", saved)
	}
	return fmt.Sprintln(a.Name(), a.Kind, a.Tracking, start, a.Name())
}

// firstWanted returns the first message that the application asks for.
func (a Application) firstWanted() int {
	return map[string]int{"first": 0, "time": oldest.to + 1, "offset": startOffset, "next": older.to + 1, "idle": older.to + 1}[a.Start]
}
