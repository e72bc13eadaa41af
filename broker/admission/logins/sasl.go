package logins

import (
	"bytes"
	"encoding/binary"
	"errors"
)

// This file reads which user a client claims to be.
//
// parseSASL reads the user and password of PLAIN and AMQPLAIN. certifiedUsers reads the user from a
// client's certificate, for EXTERNAL. Guard decides whether the claim is true.

// The supported mechanisms.
const (
	amqPlain     = "AMQPLAIN"
	saslExternal = "EXTERNAL" // by the client's certificate
	saslPlain    = "PLAIN"
)

// The errors of parseSASL.
var (
	ErrMechanism = errors.New("SASL mechanism is not offered here")
	ErrMalformed = errors.New("SASL data is malformed")
)

// Mechanisms lists what a connection offers. Under TLS it includes EXTERNAL even for clients
// without a certificate: some clients hang if their mechanism is missing, but none on a refusal.
func Mechanisms(secure bool) []string {
	if secure {
		return []string{amqPlain, saslExternal, saslPlain}
	}
	return []string{amqPlain, saslPlain}
}

// parseSASL reads the data of a SaslAuthenticate. The password is a slice of data; never log it.
func parseSASL(mechanism string, data []byte) (user string, password []byte, err error) {
	var name []byte
	var ok bool
	switch mechanism {
	case saslPlain:
		name, password, ok = parsePlain(data)
	case amqPlain:
		name, password, ok = parseAMQPlain(data)
	default:
		return "", nil, ErrMechanism
	}
	if !ok {
		return "", nil, ErrMalformed
	}
	return string(name), password, nil
}

// parsePlain reads "00 user 00 password". It refuses an authorization id and a zero in the password.
func parsePlain(data []byte) (user, password []byte, ok bool) {
	if len(data) == 0 || data[0] != 0 {
		return nil, nil, false
	}
	user, password, ok = bytes.Cut(data[1:], []byte{0})
	return user, password, ok && bytes.IndexByte(password, 0) < 0
}

// parseAMQPlain reads LOGIN and PASSWORD from an AMQP field table that lacks its leading length:
//
//	length u8 │ name │ 'S' │ length u32 │ value
//
// It skips other string fields, and refuses fields of any other type.
func parseAMQPlain(data []byte) (user, password []byte, ok bool) {
	var hasUser, hasPassword bool
	for len(data) > 0 {
		nameLength := int(data[0])
		if len(data) < 1+nameLength+5 || data[1+nameLength] != 'S' {
			return nil, nil, false
		}
		name := data[1 : 1+nameLength]
		rest := data[2+nameLength:]
		length := uint64(binary.BigEndian.Uint32(rest))
		if uint64(len(rest)-4) < length {
			return nil, nil, false
		}
		value := rest[4 : 4+length]
		data = rest[4+length:]
		switch string(name) {
		case "LOGIN":
			user = value
			hasUser = true
		case "PASSWORD":
			password = value
			hasPassword = true
		}
	}
	return user, password, hasUser && hasPassword
}
