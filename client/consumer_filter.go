package client

import (
	"fmt"
	"maps"
	"strings"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/sqlfilter"
)

// expressionCredit is the default credit with an expression, because each run of adjacent matches costs one.
const expressionCredit = 256

// properties returns all properties of Subscribe.
func (cfg *ConsumerConfig) properties(server *Server) map[string]string {
	all := map[string]string{}
	if cfg.Expression != "" {
		all["filter.expression"] = sqlfilter.Prefix + cfg.Expression
	}
	if cfg.StoredChunks {
		all[wire.PropertyCoalesce] = "false"
	} else if server.Properties[wire.PropertyExtensions] == "true" {
		all[wire.PropertyCoalesce] = "true"
	}
	maps.Copy(all, cfg.Properties)
	return all
}

// checkExpression reports whether a subscription has an expression, and refuses one that would not work. A broker's
// own refusal has no reason. Worse, other brokers would take the expression for a filter value, and skip its matches.
func (s *Server) checkExpression(properties map[string]string) (found bool, _ error) {
	for key, value := range properties {
		if !sqlfilter.IsExpression(value) || !strings.HasPrefix(key, "filter.") {
			continue
		}
		if found {
			return false, fmt.Errorf("%w: there are two expressions; join them with AND or OR", ErrExpression)
		}
		if _, err := sqlfilter.ParseValue(value); err != nil {
			return false, fmt.Errorf("%w: %w", ErrExpression, err)
		}
		found = true
	}
	if found && s.Properties[wire.PropertyExpressions] != "true" {
		return false, fmt.Errorf("%w: an expression needs a Millrace broker", ErrExpression)
	}
	return found, nil
}
