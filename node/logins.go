package node

import (
	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/logins"
)

// guard decides who may log in, at the stream port and at both HTTP ports.
func (n *Node) guard(settings broker.Config) *logins.Guard {
	return logins.New(logins.Config{
		WrongMax: settings.FailedLogins, LoopbackUsers: settings.LoopbackUsers, Patience: settings.HandshakeTimeout,
		Stored: func(name string) (hash string, known bool) {
			user, known := n.cluster.View().User(name)
			if !known {
				return "", false
			}
			return user.Hash, true
		},
		Proves: cluster.NewProver().Proves,
		Warn:   n.log.Named("logins").Warn,
	})
}
