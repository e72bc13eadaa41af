package messages

import (
	"fmt"
	"slices"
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

// noteNoMatch explains a finished run that has found nothing. A mistaken search or expression is often still valid.
func (p *printer) noteNoMatch(readers ...*reader) {
	p.mu.Lock()
	matched := p.matched
	printed := p.printed
	p.mu.Unlock()
	if meaning := p.o.conditions.String(); meaning != "" && matched && !printed && p.o.name == "" {
		p.note("found no message in which %s", meaning)
	}
	subscribed := slices.ContainsFunc(readers, func(r *reader) bool { return r.from.Load() != nil })
	if p.o.where == "" || matched || !subscribed {
		return
	}
	fmt.Fprintln(p.t.Err, `note: --where matched no message. If you expected some, check the expression:
  a string needs quotes, as in region = 'us'; without them, us names a property
  publish --properties sets strings, and the string '200' is not > 100
  --where reads properties; use --field for a JSON body`)
}
