package sqlfilter

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/wire/amqp"
)

const (
	now       = 5000
	priority7 = "\x00\x53\x70\xc0\x04\x02\x41\x50\x07" // a header section
)

func withProperties(pairs ...any) []byte {
	return amqp.AppendData(amqp.AppendSection(nil, amqp.SectionApplicationProperties, amqp.Map(pairs)), make([]byte, 100))
}

func sample() []byte {
	m := []byte(priority7)
	m = amqp.AppendSection(m, amqp.SectionAnnotations, amqp.Map{amqp.Symbol("x-key"), "k", amqp.Symbol("x-routing-key"), "c-17"})
	standard := amqp.Properties{MessageID: uint64(math.MaxUint64), Subject: "order.paid", ContentType: amqp.Symbol("text/plain"), CreationTime: amqp.Timestamp(4000)}
	m = amqp.AppendSection(m, amqp.SectionProperties, standard.List())
	return append(m, withProperties("region", "eu", "total", int64(120), "rate", 2.5, "paid", true, "raw", []byte{0xff, 'a'}, "note", "it's\n100%",
		"a[0] b", int64(-7), "list", amqp.List{true}, "nan", math.NaN(), "none", nil, "region", "us", "empty", "")...)
}

func mustParse(t testing.TB, text string) *Expression {
	t.Helper()
	e, err := compile(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return e
}

// truthOf tells FALSE from NULL by the negation.
func truthOf(t *testing.T, text string, message []byte) string {
	t.Helper()
	switch {
	case mustParse(t, text).Match(message, now):
		return "TRUE"
	case mustParse(t, "NOT ("+text+")").Match(message, now):
		return "FALSE"
	}
	return "NULL"
}

var truths = map[string][]string{
	"TRUE": {
		`region = 'eu' AND total > 100`, `a.region = "eu"`, `application_properties.rate = 25.0E-1`, `paid`, `paid = TRUE`, `[a[[0]] b] = -7`,
		`m.routing_key = 'c-17' AND h.priority = 7`, `routing_key IS NULL AND message_annotations.routing_key LIKE 'c-%'`,
		`h.priority = 7`, `p.content_type = 'text/plain' AND properties.subject > 'order'`, `p.creation_time = UTC() - 1000`,
		`p.message_id = 18446744073709551615`, `p.message_id % 10 = 5`, `raw = 0xFF61`, `region = 0x6575`, `empty = ''`,
		`1 + 2 * 3 = 7`, `10 - 3 - 2 = 5`, `7 / 2 = 3.5`, `-7 % 4 = -3`, `total = 120.0`, `total = '120'`, `total != 1`, `total <= 120`,
		`TRUE OR TRUE AND FALSE`, `NOT total = 1`, `x OR TRUE`, `(total >= 120) = paid`, `total IN ('a', x, 60 * 2)`, `total NOT IN (x)`,
		`x IS NULL AND region = 'eu'`, `none IS NULL`, `list IS NULL`, `[nan] IS NULL`, `p.to IS NULL`, `[x-key] IS NULL`, `empty IS NOT NULL`,
		`p.subject LIKE 'order.%'`, `note LIKE 'it''s_100!%' ESCAPE '!'`, `raw LIKE '%a'`, `region NOT LIKE 'e'`, `'%' LIKE '%%' ESCAPE '%'`,
	},
	"FALSE": {
		`region = 'EU'`, `total <> '120'`, `total < 'a'`, `total >= 'a'`, `TRUE > FALSE`, `paid = FALSE`, `x AND FALSE`, `NOT FALSE AND FALSE`,
		`p.message_id = 18446744073709551614`, `region IN ('us')`, `region LIKE 'eu%u'`, `total < 120`, `total > 120`,
	},
	"NULL": {
		`x = 1`, `x <> 1`, `x = x`, `x AND TRUE`, `FALSE OR x`, `total`, `total AND TRUE`, `x IN (1)`, `total LIKE '%'`, `raw LIKE '_a'`,
		`1 / 0 = 1`, `1 % 0 = 1`, `rate % 2 = 1`, `region + 'x' = 'eux'`, `+region = 'eu'`, `1.0E308 * 10 > 1`,
	},
}

func TestMatch(t *testing.T) {
	for want, texts := range truths {
		for _, text := range texts {
			if got := truthOf(t, text, sample()); got != want {
				t.Errorf("%s is %s, want %s", text, got, want)
			}
		}
	}
}

// Kafka's headers are always text, and so is what `publish --properties` sends.
func TestMatch_textBesideANumber(t *testing.T) {
	for _, c := range []struct{ total, expression, want string }{
		{"200", "total > 100", "TRUE"},
		{"99", "total > 100", "FALSE"},
		{"99", "total > '100'", "TRUE"}, // two texts still compare by their bytes
		{"-12", "total = -12", "TRUE"},
		{"+12", "12 = total", "TRUE"},
		{"007", "total IN (1, 7)", "TRUE"},
		{"007", "total IN ('7')", "FALSE"},
		{"7", "total <> 7", "FALSE"},
		{"7", "total LIKE '7'", "TRUE"},
		{"3.50", "total * 2 = 7", "TRUE"},
		{"3.50", "total + total = 7", "TRUE"},
		{"7", "-total % 4 = -3", "TRUE"},
		{"1.0E7", "total = 10000000", "TRUE"}, // Java prints a double so
		{"1e-05", "total < 0.001", "TRUE"},    // and Python so
		{"18446744073709551615", "total = 18446744073709551614", "FALSE"},
		{"18446744073709551616", "total > 18446744073709551615", "TRUE"},
		{"0.1000000000000000055511151231257827", "total = 0.1", "TRUE"},
	} {
		for _, total := range []any{c.total, []byte(c.total)} {
			message := withProperties("total", total)
			if got := truthOf(t, c.expression, message); got != c.want {
				t.Errorf("%s is %s for %q, want %s", c.expression, got, total, c.want)
			}
			if e, err := Parse(c.expression); err != nil || new(Review).Add(e, message) {
				t.Errorf("%s is taken for a mistake with %q: %v", c.expression, total, err)
			}
		}
	}
	for _, text := range []string{"", "-", ".", "1.", ".5", " 1", "1 ", "1,5", "--1", "0x10", "1_000", "1e", "1e+", "1e999", "NaN", "Inf", "1.2.3", strings.Repeat("9", 65)} {
		if got := truthOf(t, "total + 0 >= 0 OR total + 0 < 0", withProperties("total", text)); got != "NULL" {
			t.Errorf("%q counts as a number", text)
		}
	}
}

// A number and its text match the same expressions, however they are printed.
func TestMatch_textAgreesWithItsNumber(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range scaletest.Pick(2_000, 20_000) {
		whole := int64(random.Uint64()) >> (1 + random.IntN(63))
		fraction := float64(whole) / 128
		other := whole + random.Int64N(3) - 1
		operator := []string{"=", "<>", "<", "<=", ">", ">="}[random.IntN(6)]
		for text, number := range map[string]any{fmt.Sprint(whole): whole, fmt.Sprintf("%.7f", fraction): fraction, fmt.Sprintf("%.17E", fraction): fraction} {
			for _, form := range []string{"x %s %d", "x * 128 %s %d", "x - 1 %s %d"} {
				expression := fmt.Sprintf(form, operator, other)
				if got, want := truthOf(t, expression, withProperties("x", text)), truthOf(t, expression, withProperties("x", number)); got != want {
					t.Fatalf("%s is %s for the text %s, and %s for the number", expression, got, text, want)
				}
			}
		}
	}
}

func TestMatch_priorityInAnAnnotation(t *testing.T) {
	annotations := amqp.AppendSection(nil, amqp.SectionAnnotations, amqp.Map{amqp.Symbol(priorityAnnotation), uint32(2)})
	for header, text := range map[string]string{"": "h.priority = 2", priority7: "h.priority = 7"} {
		if got := truthOf(t, text, append([]byte(header), annotations...)); got != "TRUE" {
			t.Errorf("%s is %s", text, got)
		}
	}
}

func TestMatch_unreadableMessages(t *testing.T) {
	e := mustParse(t, "region IS NULL AND h.priority = 4")
	for name, message := range map[string]string{
		"empty":                  "",
		"not AMQP":               `{"region":"eu"}`,
		"truncated":              string(withProperties("region", "eu")[:22]),
		"a header of nulls":      "\x00\x53\x70\xc0\x03\x02\x40\x40",
		"four billion map items": "\x00\x53\x74\xd1\x00\x00\x00\x05\xff\xff\xff\xff\x40",
		"an array for the map":   "\x00\x53\x74\xf0\x00\x00\x00\x05\xff\xff\xff\xff\x40",
	} {
		if !e.Match([]byte(message), now) {
			t.Errorf("%s: the message has a field", name)
		}
	}
}

func manyFields(count int) string {
	text := "paid"
	for i := range count - 1 {
		text = fmt.Sprintf("f%d OR %s", i, text)
	}
	return text
}

func TestMatch_allocatesNothing(t *testing.T) {
	message := sample()
	for _, text := range append([]string{manyFields(fieldsMax), "region > 1", "total < '99.5E99'"}, truths["TRUE"]...) {
		e := mustParse(t, text)
		if n := testing.AllocsPerRun(10, func() { e.Match(message, now) }); n > 0 {
			t.Errorf("%s: %v allocations", text, n)
		}
	}
}

// Arithmetic and comparisons agree with math/big at the edges of long, ulong and double.
func TestMatch_exactNumbers(t *testing.T) {
	var edges []*big.Int
	for _, n := range []uint64{0, 1, 3, 1 << 32, 1 << 53, 1<<53 + 1, 1<<63 - 1, 1 << 63, math.MaxUint64} {
		edge := new(big.Int).SetUint64(n)
		edges = append(edges, edge, new(big.Int).Neg(edge))
	}
	holds := func(format string, arguments ...any) {
		if text := fmt.Sprintf(format, arguments...); truthOf(t, text, nil) != "TRUE" {
			t.Errorf("%s does not hold", text)
		}
	}
	signs := map[int]string{-1: "<", 0: "=", 1: ">"}
	for _, a := range edges {
		for _, b := range edges {
			rounded, _ := b.Float64()
			holds("%v %s %v", a, signs[a.Cmp(b)], b)
			holds("%v %s %.1f", a, signs[new(big.Float).SetInt(a).Cmp(big.NewFloat(rounded))], rounded)
			results := map[string]*big.Int{"+": new(big.Int).Add(a, b), "-": new(big.Int).Sub(a, b), "*": new(big.Int).Mul(a, b)}
			if b.Sign() != 0 {
				results["%"] = new(big.Int).Rem(a, b)
			}
			for op, want := range results {
				if want.BitLen() <= 64 {
					holds("%v %s %v = %v", a, op, b, want)
				} else {
					holds("(%v %s %v) / %v.0 > 0.999", a, op, b, want)
				}
			}
		}
	}
}

// The padding moves the pattern across the end of the automaton's first word.
func TestLike_agreesWithRegexp(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	draw := func(parts ...string) (text string) {
		for range random.IntN(7) {
			text += parts[random.IntN(len(parts))]
		}
		return text
	}
	for i := range 1000 {
		padding := strings.Repeat("x", i%2*60)
		pattern := padding + draw("a", "é", "語", "%", "%", "_")
		e := mustParse(t, "s LIKE '"+pattern+"'")
		model := regexp.MustCompile("(?s)^" + strings.NewReplacer("%", ".*", "_", ".").Replace(pattern) + "$")
		for range 50 {
			text := padding + draw("a", "a", "é", "è", "語", "\n")
			if got := e.Match(withProperties("s", text), now); got != model.MatchString(text) {
				t.Fatalf("%q LIKE %q is %v", text, pattern, got)
			}
		}
	}
}

// A matcher that backtracks would never finish.
func TestLike_manyWildcards(t *testing.T) {
	text := "s LIKE '" + strings.Repeat("%a_", 1300) + "b%'"
	if got := truthOf(t, text, withProperties("s", strings.Repeat("a", 20_000))); got != "FALSE" {
		t.Errorf("got %s", got)
	}
}

func TestParse_errors(t *testing.T) {
	for text, want := range map[string]string{
		``:                         "character 1: expected a field or a constant, found the end",
		`'é' = 1 and b`:            "character 9: write AND for the keyword, or [and]",
		`date > 1`:                 "write [date]",
		`a < INF`:                  "INF is not supported",
		`a == 1`:                   `found "="`,
		`a = NULL`:                 `found "NULL"`,
		`1 < a < 3`:                "expected AND, OR or the end",
		`a BETWEEN 1 AND 2`:        `found "BETWEEN"`,
		`(a`:                       "expected )",
		`a IN ()`:                  `found ")"`,
		`a NOT 1`:                  "expected IN or LIKE",
		`a + 1 IS NULL`:            `found "IS"`,
		`a = 'open`:                "' is not closed",
		`a & b`:                    `unexpected "&"`,
		`p.colour = 1`:             `unknown field "p.colour"`,
		`h.durable`:                "unknown field",
		`a LIKE b`:                 "expected a string",
		`a LIKE 'a' ESCAPE ''`:     "one character",
		`a LIKE 'a!' ESCAPE '!'`:   "ends with its escape",
		"a LIKE '\t'":              "control character",
		`a = 18446744073709551616`: "too large",
		`a = 1.0E999`:              "too large",
		"a = '\xff'":               "not UTF-8",
	} {
		if _, err := Parse(text); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func TestParse_refusesWhatIsNeverTrue(t *testing.T) {
	for _, text := range []string{
		`order-id = 'a'`, `order-id IN ('a', 'b')`, `order-id LIKE 'a%'`, `order-id NOT LIKE 'a%'`, `paid AND order-id > 'a'`, `"region" = 'eu'`,
		`total + 1`, `paid > TRUE`, `a + 'b' = 1`, `UTC() > '2026-03-01'`,
	} {
		if _, err := Parse(text); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v", text, err)
		}
		if _, err := Parse("paid OR " + text); err != nil {
			t.Errorf("%s as an alternative: %v", text, err)
		}
	}
}

func TestParse_acceptsAnEmptySelection(t *testing.T) {
	for _, text := range []string{`a >= 5 AND a < 5`, `a > 5 AND a < -3`, `a = 'eu' AND paid AND a = 'us'`, `paid AND 1 = 0`, `FALSE`} {
		if _, err := Parse(text); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestReview_expectsAFieldThatIsTestedForNullToBeAbsent(t *testing.T) {
	for text, want := range map[string]bool{
		`old_status <> status`:                            true,
		`old_status IS NOT NULL AND old_status <> status`: false,
		`status = old_status OR old_status IS NULL`:       false,
		`status IS NOT NULL AND status = paid_up`:         true,
	} {
		var r Review
		e := mustParse(t, text)
		if mistaken := r.Add(e, withProperties("status", "new")); mistaken != want || r.LacksField(e) != want {
			t.Errorf("%s: mistaken is %v, and lacks a field %v", text, mistaken, r.LacksField(e))
		}
	}
	if !new(Review).Add(mustParse(t, `total IS NOT NULL AND total > 5`), withProperties("total", "many")) {
		t.Error("a test for NULL hides a wrong type")
	}
}

func TestParse_refusesNothingThatMatches(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	pick := func(words string) string {
		all := strings.Split(words, "|")
		return all[random.IntN(len(all))]
	}
	condition := func() string {
		const operands = "1|2|2.0|'a'|'2'|'1' + 1|x * '2'|TRUE|y|x + 1|UTC()|(x = 1)|(x IS NULL)|(x LIKE 'a')"
		return pick("|||NOT ") + pick("x|x|"+pick(operands)) + pick(" = | <> | < | <= | > | >= | IN | NOT IN ") + "(" + pick(operands) + ")"
	}
	for range scaletest.Pick(2_000, 10_000) {
		text := pick("|NOT ") + "(" + condition() + " AND " + condition() + ")" + pick("| AND "+condition()+"| OR "+condition())
		if _, err := Parse(text); err == nil {
			continue
		}
		e := mustParse(t, text)
		for _, x := range []any{nil, true, false, int64(0), int64(1), 1.5, int64(2), 3.0, "", "a", "b", "1", "2.0"} {
			if e.Match(withProperties("x", x, "y", int64(1)), now) {
				t.Fatalf("%s is refused, and matches x = %v", text, x)
			}
		}
	}
}

func TestIsExpression(t *testing.T) {
	for value, want := range map[string]bool{"x-sql:a": true, " X - Sql :a": true, "x-sql": false, "x-sq:l": false, "x-sqlite:a": false, ":": false} {
		if IsExpression(value) != want {
			t.Errorf("%q: want %v", value, want)
		}
	}
}

func TestParse_limits(t *testing.T) {
	wide := strings.Repeat("😀", CharactersMax-len("s LIKE '_'"))
	for limit, longest := range map[string]string{"4096 characters": "s LIKE '_" + wide + "'", "200 tokens": "NOT " + manyFields(100)} {
		if !mustParse(t, longest).Match(withProperties("s", "a"+wide, "paid", true), now) {
			t.Errorf("%s: no match", limit)
		}
		if _, err := Parse("+" + longest); err == nil || !strings.Contains(err.Error(), limit) {
			t.Errorf("beyond %s: got %v", limit, err)
		}
	}
}

// Nothing panics, and no message matches both an expression and its negation.
func FuzzMatch(f *testing.F) {
	for _, text := range truths["TRUE"] {
		f.Add(text, sample())
	}
	f.Fuzz(func(t *testing.T, text string, message []byte) {
		e, err := compile(text)
		if err != nil {
			if !errors.Is(err, ErrInvalid) {
				t.Fatal(err)
			}
			return
		}
		new(Review).Add(e, message) // it must not panic
		matches := e.Match(message, now)
		if _, err := ParseValue(Prefix + text); err != nil && matches {
			t.Errorf("it matches, and is refused: %v", err)
		}
		if len(text) < TokensMax-3 && mustParse(t, "NOT ("+text+")").Match(message, now) && matches {
			t.Error("the negation matches too")
		}
	})
}

func BenchmarkMatch(b *testing.B) {
	message := withProperties("customer", "c-1234", "region", "eu", "total", int64(120), "price", "3.50")
	for _, text := range []string{"price > 3", "region = 'us'", "region = 'eu' AND total > 100", "customer LIKE '%2_4%'"} {
		e := mustParse(b, text)
		b.Run(text, func(b *testing.B) {
			for b.Loop() {
				e.Match(message, now)
			}
		})
	}
}

func TestMatchUntil_stops(t *testing.T) {
	e := mustParse(t, "NOT text LIKE '%a%b%'")
	message := withProperties("text", "bbb")
	stopped := false
	stop := func() bool { return stopped }
	if matches, finished := e.MatchUntil(stop, message, 0); !matches || !finished {
		t.Errorf("before the stop: %t, %t", matches, finished)
	}
	stopped = true
	if matches, finished := e.MatchUntil(stop, message, 0); matches || finished {
		t.Errorf("after the stop: %t, %t", matches, finished)
	}
}

// Match is MatchUntil for a caller that waits.
func (e *Expression) Match(message []byte, nowMillis int64) bool {
	matches, _ := e.MatchUntil(nil, message, nowMillis)
	return matches
}
