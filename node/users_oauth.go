package node

import (
	"context"

	"github.com/millrace/millrace/broker/admission/tokens"
	"github.com/millrace/millrace/node/config"
)

// newVerifier returns nil if the node takes no tokens.
func newVerifier(c *config.Config) (*tokens.Verifier, error) {
	if !c.OAuth.On() {
		return nil, nil
	}
	return tokens.New(c.OAuth)
}

// followIssuer begins to load the keys for tokens. The start does not wait for them.
func (n *Node) followIssuer(context.Context) (err error) {
	if n.tokens, err = newVerifier(&n.config); n.tokens == nil {
		return err
	}
	log := n.log.Named("oauth")
	n.tasks.run(func(ctx context.Context) {
		n.tokens.Run(ctx, func(err error) {
			if kept, _ := n.tokens.Keys(); err != nil {
				log.Warn("the keys for tokens can't be loaded", "error", err, "kept", kept)
			} else {
				log.Info("the keys for tokens are loaded again", "keys", kept)
			}
		})
	})
	return nil
}
