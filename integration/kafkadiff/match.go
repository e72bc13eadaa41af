package kafkadiff

import (
	"regexp"
	"sync"
)

// A row is an accepted difference. Its texts appear in the manual.
type row struct {
	title, kafka, millrace, reason string
	matches                        []match
}

// A match recognises a row's difference. Its texts are regular expressions, and an empty one matches anything.
type match struct {
	step            string // matches the start of Step.String
	path            string // matches the end of the field's path
	kafka, millrace string // match the whole values
	// when narrows the match by the request or by earlier steps.
	when func(Difference) bool
	// diverges is set if the brokers differ in the field's subject from then on.
	diverges bool
}

var compiled sync.Map // of patterns

func hasMatch(pattern, text string) bool {
	re, ok := compiled.Load(pattern)
	if !ok {
		re = regexp.MustCompile(pattern)
		compiled.Store(pattern, re)
	}
	return re.(*regexp.Regexp).MatchString(text)
}

func (m *match) fits(d Difference) bool {
	whole := func(pattern, value string) bool { return pattern == "" || hasMatch(`^(?:`+pattern+`)$`, value) }
	return hasMatch(`(?:^| )(?:`+m.path+`)$`, d.Path) && whole(m.kafka, d.Kafka) && whole(m.millrace, d.Millrace) &&
		hasMatch(`^(?:`+m.step+`)`, d.Step.String()) && (m.when == nil || m.when(d))
}

// rowFor returns nil for a fault.
func rowFor(d Difference) (*row, *match) {
	for i := range accepted {
		for j := range accepted[i].matches {
			if m := &accepted[i].matches[j]; m.fits(d) {
				return &accepted[i], m
			}
		}
	}
	return nil, nil
}

// Titles names the rows of the table.
func Titles() (titles []string) {
	for _, r := range accepted {
		titles = append(titles, r.title)
	}
	return titles
}
