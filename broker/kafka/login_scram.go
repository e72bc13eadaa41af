package kafka

import (
	"crypto/rand"
	"errors"

	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/cluster/password/scram"
)

// errScramRefused is the one text for all causes, so that it reveals no user.
var errScramRefused = errors.New("wrong user or password, no permission in the virtual host, or no SCRAM keys, which millrace user passwd --scram makes")

// tryScram takes the next of a client's two messages.
func (l *login) tryScram(message []byte) ([]byte, error) {
	if l.scram == nil {
		return l.beginScram(message)
	}
	return l.finishScram(message)
}

// beginScram answers a client's first message, alike whether or not the user exists. So unlike split, it doesn't ask
// whether a colon belongs to the user's name: the salt would tell.
func (l *login) beginScram(message []byte) (_ []byte, err error) {
	if l.scram, err = scram.Begin(message); err != nil {
		l.client.Warn(err)
		return nil, err
	}
	_, user := cutVHost(l.scram.Name)
	keys := l.client.Directory().View().ScramChallenge(user, scram.Mechanism(l.mechanism))
	return l.scram.Challenge(keys, rand.Text()), nil
}

// finishScram logs the client in by its proof. The guard compares that with the user's current keys, so a password that
// was replaced since the challenge fails.
func (l *login) finishScram(message []byte) ([]byte, error) {
	exchange := l.scram
	l.scram = nil
	key, signature, err := exchange.Finish(message)
	if err != nil {
		l.client.Warn(err)
		return nil, err
	}
	vhost, user := cutVHost(exchange.Name)
	id, err := l.client.AuthenticateByKey(logins.KafkaPort, user, key)
	if err == nil {
		err = l.enter(id, vhost)
	}
	if err != nil {
		return nil, err
	}
	return signature, nil
}
