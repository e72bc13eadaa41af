package goclient

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	amqp10 "github.com/Azure/go-amqp"
)

// This file draws messages and filter expressions from the same few values, so that they often meet.
// It avoids the differences that docs/reference/expressions.md lists: huge numbers are only compared, and no
// text has a line break or is a number.

func drawText(r *rand.Rand) string {
	return pick(r, "", "a", "ab", "abab", "Ab", "b_a", "50%", "é", "aéb", "語a", "it's", "a.b", "2a")
}

func drawNumber(r *rand.Rand) any {
	n := r.IntN(4)
	return pick[any](r, int8(-n), int16(n), int32(-n), int32(300), int64(n), int64(-300), uint8(n), uint16(n), uint32(n), uint64(n),
		float32(n)/2, float32(0.1), float64(n), -2.5, 0.1, time.UnixMilli(int64(n)))
}

func drawProperties(r *rand.Rand) *amqp10.MessageProperties {
	id := func() any {
		return pick[any](r, nil, drawText(r), uint64(r.IntN(4)), []byte("ab"), amqp10.UUID([]byte("abababababababab")))
	}
	text := func() *string { return pick(r, nil, new(drawText(r))) }
	return &amqp10.MessageProperties{
		MessageID: id(), CorrelationID: id(), UserID: pick(r, nil, []byte("ab"), []byte("a\xff")),
		To: text(), Subject: text(), ReplyTo: text(), GroupID: text(), ReplyToGroupID: text(),
		ContentType: pick(r, nil, new("ab")), ContentEncoding: pick(r, nil, new("a")), GroupSequence: pick(r, nil, new(r.Uint32N(4))),
		CreationTime:       pick(r, nil, new(time.UnixMilli(r.Int64N(4)))),
		AbsoluteExpiryTime: pick(r, nil, new(time.Now().Add(pick(r, -time.Hour, time.Hour)))),
	}
}

func drawFilteredMessage(r *rand.Rand) *amqp10.Message {
	properties := map[string]any{
		"n": drawNumber(r), "m": drawNumber(r), "s": drawText(r), "t[1] é": drawText(r), "flag": r.IntN(2) == 0,
		"huge": pick[any](r, uint64(math.MaxUint64), int64(math.MinInt64), int64(1<<53+1), float64(1<<53), float64(1<<64)),
		"mixed": pick[any](r, nil, true, drawNumber(r), drawText(r), amqp10.Symbol("ab"), []byte("a\xffb"), amqp10.UUID{'a'},
			math.NaN(), math.Inf(1), []any{"a"}, []int32{1000}, map[string]any{"a": "b"}),
	}
	delete(properties, pick(r, "n", "m", "s", "flag", "mixed", "huge"))
	return &amqp10.Message{
		Header:                pick(r, nil, &amqp10.MessageHeader{Durable: true, Priority: uint8(r.IntN(6))}),
		Annotations:           pick(r, nil, amqp10.Annotations{"x-note": "a"}, amqp10.Annotations{"x-basic-priority": uint8(2)}),
		Properties:            pick(r, nil, drawProperties(r), drawProperties(r)),
		ApplicationProperties: pick(r, nil, properties, properties, properties, properties),
	}
}

// expressionGrammar has the choices for each rule. The first one ends the recursion.
var expressionGrammar = map[string][]string{
	"$condition": {"$test", "$test", "$condition AND $condition", "$condition OR $condition", "NOT $condition", "NOT ( $condition )", "( $test OR $test ) AND $test"},
	"$test": {
		"$number $compares $number", "$numberField $compares $number", "$textField $compares $text", "$any $compares $any", "flag", "$any",
		"$numberField $not IN ( $number , $any )", "$any $not IN ( $text , $any , $text )", "$field IS $not NULL",
		"$textField $not LIKE $pattern", "$any $not LIKE $pattern", "$textField $not LIKE $pattern ESCAPE $escape",
		"( huge $compares $huge )", "( p.absolute_expiry_time $compares UTC() )",
	},
	"$not":         {"", "NOT"},
	"$compares":    {"=", "<>", "!=", "<", "<=", ">", ">="},
	"$any":         {"$field", "mixed", "$number", "$text", "TRUE", "FALSE", "( $condition )"},
	"$field":       {"mixed", "flag", "absent", "[x-note]", "[p.subject]", "$numberField", "$textField"},
	"$number":      {"$operand", "$operand", "- $operand", "+ $operand", "$operand $calculates $number", "( $number ) $calculates $operand"},
	"$calculates":  {"+", "-", "*", "/", "%"},
	"$operand":     {"$numberField", "$numberField", "$numberField", "0", "1", "2", "03", "0.1", "2.0", "25.0E-1"},
	"$numberField": {"n", "a.n", "application_properties.m", "mixed", "h.priority", "header.priority", "p.group_sequence", "p.creation_time", "p.message_id"},
	"$text":        {"'ab'", "''", `"a"`, "'é'", "'it''s'", `"a""b"`, "'2a'", "0x6162", "0x61FF", "$textField"},
	"$textField": {"s", "s", "[t[[1]] é]", "mixed", "p.message_id", "p.user_id", "p.to", "properties.subject", "p.reply_to", "p.correlation_id",
		"p.content_type", "p.content_encoding", "p.group_id", "p.reply_to_group_id"},
	"$pattern": {"'a%'", "'%b'", "'a%b'", "'ab%ab'", "'%'", "'%%'", "''", "'ab'", "'_'", "'_a'", "'a_b'", "'%a%'", "'%_b%'", "'_._'", "'%!%'", "'b!_%'", `"%é%"`},
	"$escape":  {"'!'", "'!'", `'\'`, "'%'", "'é'"},
	"$huge":    {"18446744073709551615", "-9223372036854775808", "9007199254740992", "9007199254740993", "9007199254740992.0", "1.8446744073709552E19"},
}

func expandRule(r *rand.Rand, word string, depth int) (words []string) {
	choices, isRule := expressionGrammar[word]
	if !isRule {
		return []string{word}
	}
	if depth > 7 {
		choices = choices[:1]
	}
	for part := range strings.FieldsSeq(pick(r, choices...)) {
		words = append(words, expandRule(r, part, depth+1)...)
	}
	return words
}

// drawExpression drops, adds or replaces a word in a quarter of its expressions.
func drawExpression(r *rand.Rand) string {
	words := expandRule(r, "$condition", 0)
	if r.IntN(4) == 0 {
		at := r.IntN(len(words))
		words = slices.Replace(words, at, at+r.IntN(2), pick(r, "", "", "NOT", "AND", "NULL", "IS NULL", "=", "(", ")", ",", "1", "s", "'"))
	}
	return strings.Join(words, " ")
}

// edgeExpressions lie on either side of the grammar's borders.
var edgeExpressions = []string{
	"n = 1.", "n = .5", "n = 1E0", "n = 1.0e0", "n = 1.0E+0", "n = 1.0E-999", "s = 0x", "s = 0x6", "s = 0x6a", "s = 0X61", "n = 1AND flag", "n-m=0",
	"- - n = 1", "n - - 1 = 2", "(n) IS NULL", "n + 1 IS NULL", "1 IS NULL", "UTC() IS NULL", "n = NULL", "n = 1 = flag", "n BETWEEN 1 AND 2",
	"n IN ()", "n IN (1,)", "n IN (1)", "flag IN (n = 1)", "flag = NOT flag", "s LIKE s", "s LIKE 0x61", "s LIKE 'a' ESCAPE ''", "s LIKE '\t'", "s = '\t'",
	"flag and flag", "true", "Date IS NULL", "exists IS NULL", "INF IS NULL", "nan IS NULL", "a.and IS NULL", "UTC > 1", "UTC ( ) > 1", "utc() > 1",
	"_n IS NULL", "$n IS NULL", "é IS NULL", "[] IS NULL", "[a[b] IS NULL", "[\t] IS NULL", "a.[n] = 1", "a.n.m = 1", "x.n IS NULL", "P.subject IS NULL",
	"h.durable", "m.note IS NULL", "f.n IS NULL", "p.group-id IS NULL", "application-properties.n = 1", "n-h.priority < 0", "n\f=\r\n1", "n\v= 1",
	strings.Repeat("NOT ", 197) + "flag", strings.Repeat("NOT ", 198) + "flag", // lastOr has two more tokens
	"s < '" + strings.Repeat("é", 4090-len(lastOr)) + "'", "s < '" + strings.Repeat("é", 4091-len(lastOr)) + "'",
}
