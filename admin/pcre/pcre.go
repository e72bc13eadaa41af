// Package pcre translates RabbitMQ's regular expressions to Go's.
package pcre

import (
	"fmt"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
)

// RabbitMQ matches names with PCRE, and Millrace with RE2, which has no lookaround and no
// backreferences. Permissions mostly use a lookahead to exclude a few prefixes or names.
// RE2 can say the same by listing every way in which a name can differ from them:
//
//	^(?!ab).*    becomes    ^(?:$|[^a]|a(?:$|[^b]))
//
// A translation matches exactly the same names, or there is none. An approximation
// could grant access that the operator has denied. Names are never empty and hold no
// line breaks, and the translation relies on both.

// Bounds of the work for one pattern.
const (
	patternBytesMax = 4 << 10
	exclusionsMax   = 256
)

// Marks in an excluded prefix. No name holds a control character.
const (
	endOfName = "\x00"
	anything  = "\x01"
)

var (
	// token matches one element of a pattern: a quotation, an escape, a character class,
	// a comment, the start of a lookahead or of a named group, or a single character.
	token = regexp.MustCompile(`(?s)\\Q.*?(?:\\E|$)|\\.|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]])*\]|\(\?#[^)]*\)|\(\?!|\(\?'\w+'|.`)
	// fixedStart matches an anchor that is followed by literal text only.
	fixedStart = regexp.MustCompile(`^(?:\^|\\A)(?:[\pL\pN_/:@ -]|\\[[:punct:]])*$`)
)

// Translate returns a valid RE2 pattern for a PCRE pattern.
func Translate(pcre string) (string, error) {
	_, err := regexp.Compile(pcre)
	if err == nil {
		return pcre, nil
	}
	if len(pcre) <= patternBytesMax {
		re2 := withoutLookahead(tokenize(pcre))
		if _, err := regexp.Compile(re2); err == nil && re2 != "" {
			return re2, nil
		}
	}
	return "", fmt.Errorf("pattern %q can't be translated to RE2 syntax: %w", pcre, err)
}

// tokenize splits a pattern and respells the elements that RE2 writes differently.
func tokenize(pcre string) (tokens []string) {
	for _, t := range token.FindAllString(pcre, -1) {
		switch {
		case t == `\Z`:
			tokens = append(tokens, "$")
		case strings.HasPrefix(t, "(?'"):
			tokens = append(tokens, "(")
		case !strings.HasPrefix(t, "(?#"):
			tokens = append(tokens, t)
		}
	}
	return tokens
}

// withoutLookahead rewrites ^TEXT(?!A)(?!B).* and returns "" for a negative lookahead in
// any other position.
func withoutLookahead(tokens []string) string {
	at := slices.Index(tokens, "(?!")
	if at < 0 {
		return strings.Join(tokens, "")
	}
	start := strings.Join(tokens[:at], "")
	rest := tokens[at:]
	var excluded []string
	for len(rest) > 0 && rest[0] == "(?!" {
		end := closing(rest)
		if end < 0 {
			return ""
		}
		more := prefixes(strings.Join(rest[1:end], ""))
		excluded = append(excluded, more...)
		rest = rest[end+1:]
		if more == nil || len(excluded) > exclusionsMax {
			return ""
		}
	}
	switch strings.Join(rest, "") {
	case "", ".*", ".*$", "(.*)", "(.*)$":
	case ".", ".+", ".+$", "(.+)", "(.+)$":
		excluded = append(excluded, endOfName)
	default:
		return ""
	}
	if !fixedStart.MatchString(start) || slices.Contains(excluded, "") {
		return ""
	}
	return start + noneOf(excluded)
}

// closing returns the index of the token that closes the first one, or −1.
func closing(tokens []string) int {
	depth := 0
	for i, t := range tokens {
		switch t {
		case "(", "(?!":
			depth++
		case ")":
			depth--
			if depth == 0 {
				return i
			}
		}
	}
	return -1
}

// prefixes lists the prefixes that the body of a lookahead matches. A whole name ends
// with endOfName. The result is nil if no such list exists.
func prefixes(body string) []string {
	re, err := syntax.Parse(body, syntax.Perl)
	if err != nil {
		return nil
	}
	list := expand(re.Simplify())
	for i, text := range list {
		list[i] = strings.TrimSuffix(strings.TrimSuffix(text, anything+endOfName), anything)
		if strings.ContainsAny(strings.TrimSuffix(list[i], endOfName), anything+endOfName) {
			return nil
		}
	}
	return list
}

// expand lists the strings that an expression matches, or returns nil.
func expand(re *syntax.Regexp) (list []string) {
	switch re.Op {
	case syntax.OpEmptyMatch:
		return []string{""}
	case syntax.OpEndText:
		return []string{endOfName}
	case syntax.OpStar:
		if re.Sub[0].Op == syntax.OpAnyCharNotNL {
			return []string{anything}
		}
	case syntax.OpLiteral:
		if re.Flags&syntax.FoldCase == 0 && slices.Min(re.Rune) >= ' ' {
			return []string{string(re.Rune)}
		}
	case syntax.OpCharClass:
		for span := range slices.Chunk(re.Rune, 2) {
			if span[0] < ' ' || span[1] > '~' { // RabbitMQ would match single bytes
				return nil
			}
			for r := span[0]; r <= span[1]; r++ {
				list = append(list, string(r))
			}
		}
	case syntax.OpQuest:
		list = []string{""}
		fallthrough
	case syntax.OpAlternate, syntax.OpCapture:
		for _, sub := range re.Sub {
			more := expand(sub)
			list = append(list, more...)
			if more == nil || len(list) > exclusionsMax {
				return nil
			}
		}
	case syntax.OpConcat:
		list = []string{""}
		for _, sub := range re.Sub {
			list = product(list, expand(sub))
		}
	}
	return list
}

// product joins each head with each tail. It returns nil beyond the bounds.
func product(heads, tails []string) (list []string) {
	for _, head := range heads {
		for _, tail := range tails {
			list = append(list, head+tail)
			if len(list) > exclusionsMax || len(head+tail) > 256 { // longer than any name
				return nil
			}
		}
	}
	return list
}

// noneOf returns a pattern for text that starts with none of the prefixes, of which
// none is empty.
func noneOf(prefixes []string) string {
	tails := map[string][]string{} // by first character
	for _, p := range prefixes {
		first := string([]rune(p)[0])
		tails[first] = append(tails[first], p[len(first):])
	}
	end := "$|"
	if tails[endOfName] != nil {
		end = ""
		delete(tails, endOfName)
	}
	if len(tails) == 0 {
		return "."
	}
	var class, branches strings.Builder
	for _, first := range slices.Sorted(maps.Keys(tails)) {
		class.WriteString(strings.ReplaceAll(regexp.QuoteMeta(first), "-", `\-`))
		if !slices.Contains(tails[first], "") {
			branches.WriteString("|" + regexp.QuoteMeta(first) + noneOf(tails[first]))
		}
	}
	return "(?:" + end + "[^" + class.String() + "]" + branches.String() + ")"
}
