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

// checkExpression returns a subscription's expression or nil, and refuses one that would not work. A broker's
// own refusal has no reason. Worse, other brokers would take the expression for a filter value, and skip its matches.
func (s *Server) checkExpression(properties map[string]string) (found *sqlfilter.Expression, err error) {
	for key, value := range properties {
		if !sqlfilter.IsExpression(value) || !strings.HasPrefix(key, "filter.") {
			continue
		}
		if found != nil {
			return nil, fmt.Errorf("%w: there are two expressions; join them with AND or OR", ErrExpression)
		}
		if found, err = sqlfilter.ParseValue(value); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrExpression, err)
		}
	}
	if found != nil && s.Properties[wire.PropertyExpressions] != "true" {
		return nil, fmt.Errorf("%w: an expression needs Millrace 0.5 or later on all nodes", ErrExpression)
	}
	return found, nil
}

// explainRefusal adds the likely reason why a broker has refused an expression that is valid here.
func explainRefusal(err error, expression *sqlfilter.Expression) error {
	if Code(err) == wire.CodePreconditionFailed && expression != nil && expression.ReadsKey() {
		return fmt.Errorf("%w; note that m.routing_key needs Millrace 0.9 or later on all nodes", err)
	}
	return err
}
