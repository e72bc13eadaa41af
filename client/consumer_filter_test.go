package client

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire"
)

// The fake broker knows no expressions, like RabbitMQ.
func TestSubscribe_refusesAnExpressionThatWouldNotWork(t *testing.T) {
	c := filled(t).dial(func(*Config) {})
	asValue := map[string]string{"filter.0": "x-sql:total > 1"}
	for reason, cfg := range map[string]ConsumerConfig{
		"needs a Millrace": {Expression: "total > 1"},
		"Millrace broker":  {Properties: asValue},
		"two expressions":  {Expression: "total > 1", Properties: asValue},
		"invalid":          {Expression: "total >"},
	} {
		cfg.Stream = "s"
		cfg.Offset = wire.FromOffset(0)
		cfg.Deliver = func(*Delivery) {}
		if _, err := c.Subscribe(t.Context(), cfg); !errors.Is(err, ErrExpression) || !isPermanent(err) || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want a permanent error with %q", err, reason)
		}
	}
}
