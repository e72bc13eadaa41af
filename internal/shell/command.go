// Package shell writes the commands that messages suggest.
//
// Users paste those into a shell, and clients choose the names in them. So each value must arrive
// as one argument, and never as a flag. Millrace begins a command of ours, and Words writes any other
// line, or a part of one. The package runs nothing.
package shell

import (
	"fmt"
	"slices"
	"strings"
)

// A Command is a call of millrace. Its methods return changed copies.
type Command struct {
	name     string
	operands []any
	flags    []any
}

// Millrace returns the command of a name such as "stream grow".
func Millrace(name string, operands ...any) Command {
	return Command{name: name, operands: operands}
}

// With adds flags and their values, each as an argument of its own.
func (c Command) With(flags ...any) Command {
	c.flags = slices.Concat(c.flags, flags)
	return c
}

// In adds --vhost, unless the virtual host is the default one.
func (c Command) In(vhost string) Command {
	if vhost == "/" || vhost == "" {
		return c
	}
	return c.With("--vhost", vhost)
}

// String puts the flags last, unless an operand would be read as a flag.
func (c Command) String() string {
	words := slices.Concat(c.operands, c.flags)
	if slices.ContainsFunc(c.operands, looksLikeFlag) {
		words = slices.Concat(c.flags, []any{"--"}, c.operands)
	}
	return strings.TrimSuffix("millrace "+c.name+" "+Words(words...), " ")
}

// Explained returns the command with what it does, as a line under "try".
func (c Command) Explained(effect string) string { return c.String() + "    " + effect }

func looksLikeFlag(operand any) bool { return strings.HasPrefix(fmt.Sprint(operand), "-") }
