package kafkadiff

import (
	"encoding/binary"
	"errors"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// tryLogin sends a step's requests on a new connection.
func (s *session) tryLogin(step Step) (Answer, error) {
	c, err := dial(s.addr, "login")
	if err != nil {
		return nil, err
	}
	defer c.close()
	answer := Answer{}
	isBare := false // after version 0 of SaslHandshake, the token comes without a header
	for i, q := range append([]kmsg.Request{step.request}, step.login...) {
		path := subject("request", i)
		var a kmsg.Response
		if token, ok := q.(*kmsg.SASLAuthenticateRequest); ok && isBare {
			if err = c.write(append(binary.BigEndian.AppendUint32(nil, uint32(len(token.SASLAuthBytes))), token.SASLAuthBytes...)); err == nil {
				_, err = c.read()
			}
		} else if a, err = c.ask(q); err == nil {
			answer.add(path, reflect.ValueOf(a), s.meaning)
		}
		if errors.Is(err, errClosed) {
			answer[path+outcome] = "closed"
		} else if err != nil {
			return nil, err
		}
		isBare = kmsg.Key(q.Key()) == kmsg.SASLHandshake && q.GetVersion() == 0
	}
	return answer, nil
}
