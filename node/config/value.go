package config

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/usertext"
)

// put reads what a source gives into the setting's field. The spellings are the
// same for the file, the environment and flags.
func (s setting) put(g givenValue) error {
	text := strings.Join(g.texts, ", ")
	ok := !g.list
	switch field := s.field.(type) {
	case *[]string:
		*field = items(g)
		ok = true
	case *string:
		*field = text
		if !s.secret {
			*field = s.usual(text)
		}
	case *int:
		ok = ok && whole(field, s.number, text)
	case *int64:
		ok = ok && whole(field, s.number, text)
	case *uint32:
		ok = ok && whole(field, s.number, text)
	case *time.Duration:
		d, is := usertext.Duration(s.usual(text))
		*field = d
		ok = ok && is
	}
	if s.secret {
		text = hidden
	}
	if !ok {
		return fmt.Errorf("%s is %q, but must be %s (%s)", s.key, text, s.kind(), g.place)
	}
	return nil
}

// kind says what the value of the setting must be.
func (s setting) kind() string {
	switch s.field.(type) {
	case *string:
		return "one value, not a list"
	case *time.Duration:
		return "a time such as 10s, 5m or 2h"
	}
	if s.size {
		return "a size such as 64MB or 1GiB"
	}
	return "a whole number"
}

func (s setting) number(text string) (int64, bool) {
	if s.size {
		return usertext.Size(text)
	}
	return usertext.Whole(text)
}

// whole parses an integer. It clamps one that overflows the field, and Validate then rejects
// it.
func whole[N int | int64 | uint32](field *N, read func(string) (int64, bool), text string) bool {
	n, ok := read(text)
	*field = N(n)
	if int64(*field) != n {
		*field = N(min(n, math.MaxInt32))
	}
	return ok
}

// items splits a list. The word none is the empty list, because an empty variable counts as
// not set.
func items(g givenValue) []string {
	list := []string{}
	for _, text := range g.texts {
		if g.list {
			list = append(list, strings.TrimSpace(text))
		} else {
			list = append(list, usertext.List(text)...)
		}
	}
	if len(list) == 1 && strings.EqualFold(list[0], "none") {
		return []string{}
	}
	return list
}

// usual returns a single value in its usual spelling. Paths stay unchanged.
func (s setting) usual(text string) string {
	if !s.path {
		text = strings.TrimSpace(text)
	}
	if s.respell != nil {
		return s.respell(text)
	}
	return text
}

// textual reports whether the setting is a text or a list of them.
func (s setting) textual() bool {
	switch s.field.(type) {
	case *string, *[]string:
		return true
	}
	return false
}
