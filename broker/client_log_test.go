package broker

import (
	"errors"
	"net"
	"strings"
	"testing"
)

func TestGuessTLSFailure_ofAClientThatDistrustsTheNode(t *testing.T) {
	for _, err := range []error{
		&net.OpError{Op: "remote error", Err: errors.New("tls: unknown certificate authority")},
		&net.OpError{Op: "local error", Err: errors.New("tls: bad record MAC")},
	} {
		if guess := guessTLSFailure(err, ProtocolKafka); !strings.Contains(guess, "does not trust") {
			t.Errorf("%v: the guess is %q", err, guess)
		}
	}
}
