// Package sqlfilter selects messages by RabbitMQ's SQL filter expressions.
//
// Parse compiles an expression, and Expression.MatchUntil tests one encoded AMQP 1.0 message. The package
// knows neither chunks nor subscriptions. docs/reference/expressions.md has the language for users.
//
//	or        = and { "OR" and }
//	and       = not { "AND" not }
//	not       = "NOT" not | predicate
//	predicate = field "IS" [ "NOT" ] "NULL"
//	          | sum [ ( "=" | "<>" | "!=" | "<" | "<=" | ">" | ">=" ) sum ]
//	          | sum [ "NOT" ] "IN" "(" sum { "," sum } ")"
//	          | sum [ "NOT" ] "LIKE" string [ "ESCAPE" string ]
//	sum       = product { ( "+" | "-" ) product }
//	product   = signed { ( "*" | "/" | "%" ) signed }
//	signed    = [ "+" | "-" ] operand
//	operand   = constant | field | "UTC" "(" ")" | "(" or ")"
//
// Invariants:
//
//   - MatchUntil takes any bytes, and stops before the body. It allocates only to read over 32 bytes of text as a number.
//   - MatchUntil walks the sections once, however many fields the expression names. Nothing backtracks,
//     so its time is linear in the size of the properties.
package sqlfilter

import "errors"

const (
	// Prefix marks a subscription's filter value as an expression.
	Prefix = "x-sql:"
	// CharactersMax bounds an expression, as RabbitMQ does.
	CharactersMax = 4096
	// TokensMax is RabbitMQ's bound too. It limits the recursion, and the work for each message.
	TokensMax = 200
)

// ErrInvalid is wrapped by every error of Parse.
var ErrInvalid = errors.New("invalid filter expression")
