package pcre

import (
	"regexp"
	"strings"
	"testing"
)

// Each translation is compared with the meaning of its lookahead, on all short names.
func TestTranslate_matchesTheSameNames(t *testing.T) {
	names := []string{""}
	for i := 0; len([]rune(names[i])) < 4; i++ {
		for _, r := range "ab-.]:ö" {
			names = append(names, names[i]+string(r))
		}
	}
	for _, start := range []string{"^", `\Aa\.`} {
		for _, excluded := range []string{
			"a", "ab-", `a\.|b`, "ab$", "a$|ab", "a|ab", "(a|b)-.*", "(?:ab|ba).*$", `[ab\]-]ö`, "ab?$", "$", "a{2}", `[)\[:]`, `\Q.]\E`, "a)(?!b-",
		} {
			for _, rest := range []string{"", ".*", ".+$"} {
				pcre := start + "(?!" + excluded + ")" + rest
				re2, err := Translate(pcre)
				if err != nil {
					t.Fatal(err)
				}
				got, allowed := regexp.MustCompile(re2), regexp.MustCompile(start+rest)
				denied := regexp.MustCompile(start + "(?:" + strings.Replace(excluded, ")(?!", "|", 1) + ")")
				for _, name := range names[1:] {
					if want := allowed.MatchString(name) && !denied.MatchString(name); got.MatchString(name) != want {
						t.Fatalf("%s as %s on %q: want %v", pcre, re2, name, want)
					}
				}
			}
		}
	}
}

func TestTranslate_respells(t *testing.T) {
	for pcre, want := range map[string]string{"": "", "^a.*": "^a.*", `^a\Z`: "^a$", `(?#note)(?'n'a)\\Z`: `(a)\\Z`} {
		if got, err := Translate(pcre); got != want || err != nil {
			t.Errorf("%s gives %s, %v; want %s", pcre, got, err, want)
		}
	}
}

func TestTranslate_neverApproximates(t *testing.T) {
	for _, pcre := range []string{
		"(?!a).*", "^(?!a)b", "^(?!a).*|b", "^a?(?!b)", "^a|(?!b)", "^(?!.*a).*", "^(?!a.)", "^(?!a+b)", "(?i)^(?!a)", "^(?!(?i)a)",
		"^(?![^a])", "^(?!a(?!b))", "^(?!a)?", "^(?!)", "^(?!a", "^(?=a)", "(?<!a)b", `(a)\1`, "a++", "(", "(?#all)",
		"^(?![a-z]{9})", "^(?!a{999})", "^" + strings.Repeat("a", patternBytesMax) + "(?!b)",
	} {
		if got, err := Translate(pcre); err == nil {
			t.Errorf("%s is translated to %s", pcre, got)
		}
	}
}
