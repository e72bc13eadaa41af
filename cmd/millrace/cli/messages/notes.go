package messages

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// noteIgnoredStart says that a stored offset overrides the flag that says where to start.
func (r *reader) noteIgnoredStart() {
	if r.o.startFlag == "" {
		return
	}
	r.out.startNoted.Do(func() {
		r.out.note("--%s is ignored, because %s has a stored offset in %s; millrace tracking set changes that offset", r.o.startFlag, r.o.name, r.name)
	})
}

// noteNoMatch explains a finished run in which --where matched nothing. A mistaken expression is often
// still valid, and a named consumer then skips its whole backlog.
func (p *printer) noteNoMatch(readers ...*reader) {
	p.mu.Lock()
	matched := p.matched
	p.mu.Unlock()
	subscribed := slices.ContainsFunc(readers, func(r *reader) bool { return r.from.Load() != nil })
	if p.o.where == "" || matched || !subscribed {
		return
	}
	fmt.Fprintln(p.t.Err, `note: --where matched no message. If you expected some, check the expression:
  a string needs quotes, as in region = 'us'; without them, us names a property
  publish --properties sets strings, and the string '200' is not > 100
  --where reads properties; use --field for a JSON body`)
	for _, r := range readers {
		r.noteSkipped()
	}
}

// noteSkipped says how to undo the run's move of the stored offset, if there was one.
func (r *reader) noteSkipped() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.o.name == "" || r.position.Next() <= r.position.Start().Offset {
		return
	}
	from := "first"
	if r.position.Start().Offset > 0 {
		from = strconv.FormatUint(r.position.Start().Offset-1, 10)
	} else if r.notBefore > 0 {
		from = fmt.Sprintf("@%d", r.notBefore)
	}
	r.out.note("this run moved the stored offset of %s in %s from %s to %d; to move it back, run:", r.o.name, r.name, from, r.position.Next()-1)
	fmt.Fprintf(r.t.Err, "  millrace tracking set %s %s %s --yes\n", command.InVHost(r.name, r.o.access.VHost), terminal.ShellWord(r.o.name), from)
}
