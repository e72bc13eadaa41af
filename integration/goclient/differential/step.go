package differential

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The users. The owner is an administrator with every permission. Programs change those of the tenant.
const (
	owner  = "guest"
	tenant = "app"
)

// The ports.
const (
	amqpPort   = "amqp"
	streamPort = "stream"
	httpPort   = "http"
)

// A Step is one request of one user.
type Step struct {
	User, Port, Action string
	// Name is a stream, an exchange, a policy or a list.
	Name string
	// With holds the other parameters. They have the management API's names where that has one.
	With object
}

type object = map[string]any

func (s Step) String() string {
	text := fmt.Sprintf("%s %s %s %q", s.User, s.Port, s.Action, s.Name)
	if len(s.With) > 0 {
		text += " " + show(s.With)
	}
	return text
}

// get returns a parameter, or the zero value if there is none.
func get[T any](o object, key string) T {
	value, _ := o[key].(T)
	return value
}

func (s Step) text(key string) string { return get[string](s.With, key) }
func (s Step) flag(key string) bool   { return get[bool](s.With, key) }
func (s Step) arguments() object      { return get[object](s.With, "arguments") }

// show writes a value as JSON, which sorts the keys of maps.
func show(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return string(text)
}

// An answer is what a broker made of a step.
type answer struct {
	code   string // "ok", a code of the protocol, or failed
	reason string // the text of a refusal
	fields map[string]string
}

const (
	ok = "ok"
	// failed is the code of a step without an answer. It never agrees, not even with itself.
	failed = "failed"
)

// refused reports whether the code is neither ok nor a status of 2xx.
func (a answer) refused() bool { return a.code != ok && (len(a.code) < 3 || a.code[0] != '2') }

func (a answer) String() string {
	text := strings.TrimSpace(a.code + " " + a.reason)
	for _, name := range slices.Sorted(maps.Keys(a.fields)) {
		text += fmt.Sprintf("; %s: %s", name, a.fields[name])
	}
	return text
}
