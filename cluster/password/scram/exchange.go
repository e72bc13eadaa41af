package scram

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// messageBytesMax bounds a client's message, and so what a server keeps for a stranger between the two. It holds the
// longest names with every byte escaped.
const messageBytesMax = 4 << 10

// ErrMalformed reports a message that breaks the protocol. Its text never quotes the message.
var ErrMalformed = errors.New("the SCRAM message is malformed")

func malformed(why string) error { return fmt.Errorf("%w: %s", ErrMalformed, why) }

// Exchange is one login:
//
//	client  n,[a=name],n=name,r=nonce       Begin
//	server  r=nonce+more,s=salt,i=rounds    Challenge
//	client  c=header,r=nonce+more,p=proof   Finish
//	server  v=signature                     only if the user's keys accept the client key
type Exchange struct {
	// Name is who the client says it is.
	Name string

	header      string // up to the second comma of the first message
	clientNonce string
	wholeNonce  string
	signed      string // the messages so far, without the header
	keys        Keys
}

// Begin reads a client's first message.
func Begin(message []byte) (*Exchange, error) {
	if len(message) > messageBytesMax {
		return nil, malformed("it is too long")
	}
	text := string(message)
	fields := strings.Split(text, ",")
	if len(fields) < 4 {
		return nil, malformed("it has too few fields")
	}
	binding, authorization, extensions := fields[0], fields[1], fields[4:]
	escaped, hasName := strings.CutPrefix(fields[2], "n=")
	name, isName := UnescapeName(escaped)
	nonce, hasNonce := strings.CutPrefix(fields[3], "r=")
	switch {
	case binding != "n" && binding != "y":
		return nil, malformed("it asks for channel binding, or is of another mechanism")
	case !hasName || !isName:
		return nil, malformed("it names no user")
	case authorization != "" && authorization != "a="+escaped:
		return nil, malformed("its authorization id is another user")
	case !hasNonce || nonce == "":
		return nil, malformed("it has no nonce")
	case slices.Contains(extensions, "tokenauth=true"):
		return nil, malformed("it is for a delegation token, and Millrace has none")
	}
	header := binding + "," + authorization + ","
	return &Exchange{Name: name, header: header, clientNonce: nonce, signed: text[len(header):]}, nil
}

var nameEscapes = strings.NewReplacer("=2C", ",", "=3D", "=")

// UnescapeName reads a name in SASL, where "=2C" is a comma and "=3D" an equals sign.
func UnescapeName(escaped string) (name string, ok bool) {
	escapes := strings.Count(escaped, "=2C") + strings.Count(escaped, "=3D")
	return nameEscapes.Replace(escaped), escaped != "" && strings.Count(escaped, "=") == escapes
}

// Challenge returns the server's first message. nonce must be random, printable and without a comma.
func (e *Exchange) Challenge(keys Keys, nonce string) []byte {
	e.keys = keys
	e.wholeNonce = e.clientNonce + nonce
	challenge := fmt.Sprintf("r=%s,s=%s,i=%d", e.wholeNonce, b64.EncodeToString(keys.Salt), keys.Rounds)
	e.signed += "," + challenge
	return []byte(challenge)
}

// Finish reads the client's last message. It does not say whether the key is right, so that the caller can count the
// guess first. signature is the server's last message. Send it only after a right key, because it lets the
// client test passwords offline.
func (e *Exchange) Finish(message []byte) (key ClientKey, signature []byte, _ error) {
	if len(message) > messageBytesMax {
		return key, nil, malformed("it is too long")
	}
	signed, encoded, _ := strings.Cut(string(message), ",p=")
	proof, err := b64.DecodeString(encoded)
	fields := strings.Split(signed, ",") // extensions may follow the nonce
	switch {
	case err != nil || len(proof) != len(e.keys.StoredKey):
		return key, nil, malformed("it has no proof")
	case fields[0] != "c="+b64.EncodeToString([]byte(e.header)):
		return key, nil, malformed("its header is not that of the first message")
	case len(fields) < 2 || !e.isNonce(fields[1]):
		return key, nil, malformed("its nonce is not the server's")
	}
	m := e.keys.Mechanism
	signed = e.signed + "," + signed
	subtle.XORBytes(proof, proof, m.mac(e.keys.StoredKey, signed))
	return ClientKey{m, proof}, b64.AppendEncode([]byte("v="), m.mac(e.keys.ServerKey, signed)), nil
}

// isNonce also accepts the client's nonce twice, as librdkafka sends it before 2.6.1. The proof still covers the
// server's part, so no earlier login can be replayed.
func (e *Exchange) isNonce(field string) bool {
	return field == "r="+e.wholeNonce || field == "r="+e.clientNonce+e.wholeNonce
}
