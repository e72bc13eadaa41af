package sqlfilter

import (
	"bytes"
	"errors"
	"unicode/utf8"
)

const noEscape rune = -1

// A pattern is the right side of LIKE.
type pattern struct {
	prefix, suffix        []byte // before the first wildcard, and after the last
	percents, underscores int
	automaton             automaton
}

func compilePattern(text string, escape rune) (*pattern, error) {
	p := &pattern{automaton: newAutomaton(len(text))}
	escaped := false
	for _, c := range text {
		if c == escape && !escaped {
			escaped = true
			continue
		}
		switch {
		case c < ' ', c == 0x7f:
			return nil, errors.New("the pattern has a control character")
		case c == '%' && !escaped:
			p.percents++
			p.suffix = nil
			p.automaton.addAnyText()
		case c == '_' && !escaped:
			p.underscores++
			p.suffix = nil
			p.automaton.addAnyCharacter()
		case p.percents+p.underscores == 0:
			p.prefix = utf8.AppendRune(p.prefix, c)
			p.automaton.addCharacter(c)
		default:
			p.suffix = utf8.AppendRune(p.suffix, c)
			p.automaton.addCharacter(c)
		}
		escaped = false
	}
	if escaped {
		return nil, errors.New("the pattern ends with its escape character")
	}
	return p, nil
}

// match follows RabbitMQ: a pattern whose only wildcard is one % takes any bytes, and a pattern
// with other wildcards gives NULL unless they are UTF-8.
func (p *pattern) match(subject value, run *evaluation) value {
	switch text := subject.bytes; {
	case subject.kind != kindBytes:
		return value{}
	case p.underscores == 0 && p.percents == 0:
		return booleanValue(bytes.Equal(text, p.prefix))
	case p.underscores == 0 && p.percents == 1:
		return booleanValue(p.endsMatch(text))
	case !utf8.Valid(text):
		return value{}
	default:
		return booleanValue(p.endsMatch(text) && p.automaton.accepts(text, run))
	}
}

func (p *pattern) endsMatch(text []byte) bool {
	rest, ok := bytes.CutPrefix(text, p.prefix)
	return ok && bytes.HasSuffix(rest, p.suffix)
}

// An automaton matches UTF-8 by the shift-and algorithm. State i means that i bytes of the pattern
// have matched, and one bit stands for each state. A matcher that backtracks would take up to 4,096
// steps for each character of a text; this one advances 64 states in a step.
type automaton struct {
	words []transitions
	final int // the state after the whole pattern
}

// transitions has one bit for each of 64 states.
type transitions struct {
	// A byte advances the states that both of its nibbles allow. A table of whole bytes would take
	// eight times the memory.
	high, low [16]uint64
	// stay has the states that a byte also keeps active, by the byte's two highest bits.
	stay [4]uint64
}

const (
	wordsMax = CharactersMax*utf8.UTFMax/64 + 1
	// continuation is the two highest bits of each byte of a character but the first.
	continuation = 0b10
)

func newAutomaton(patternBytes int) automaton {
	return automaton{words: make([]transitions, patternBytes/64+1)}
}

func (a *automaton) last() (word *transitions, bit uint64) {
	return &a.words[a.final/64], 1 << (a.final % 64)
}

func (a *automaton) addCharacter(c rune) {
	for _, b := range []byte(string(c)) {
		word, bit := a.last()
		word.high[b>>4] |= bit
		word.low[b&15] |= bit
		a.final++
	}
}

// addAnyCharacter adds a state that a character's first byte reaches, and that its other bytes keep.
func (a *automaton) addAnyCharacter() {
	word, bit := a.last()
	for nibble := range 16 {
		word.low[nibble] |= bit
		if nibble>>2 != continuation {
			word.high[nibble] |= bit
		}
	}
	a.final++
	word, bit = a.last()
	word.stay[continuation] |= bit
}

func (a *automaton) addAnyText() {
	word, bit := a.last()
	for i := range word.stay {
		word.stay[i] |= bit
	}
}

// stopCheckBytes takes a few milliseconds with the longest pattern.
const stopCheckBytes = 4096

func (a *automaton) accepts(text []byte, run *evaluation) bool {
	active := [wordsMax]uint64{1}
	for at, b := range text {
		if at%stopCheckBytes == 0 && run.shouldStop() {
			return false
		}
		var carry uint64
		for i := range a.words {
			word := &a.words[i]
			advancing := active[i] & word.high[b>>4] & word.low[b&15]
			active[i] = active[i]&word.stay[b>>6] | advancing<<1 | carry
			carry = advancing >> 63
		}
	}
	_, bit := a.last()
	return active[a.final/64]&bit != 0
}
