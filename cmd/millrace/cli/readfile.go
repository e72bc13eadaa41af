package cli

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/usertext"
)

// definitionsBytesMax is room for a million users.
const definitionsBytesMax = 256 << 20

// readJSON decodes a file of a person's; what says what it should be.
func readJSON(path, what string, into any) error {
	text, err := usertext.Read(path, definitionsBytesMax)
	if errors.Is(err, usertext.ErrEncoding) || errors.Is(err, usertext.ErrTooLarge) {
		return usage("%w", err)
	}
	if err != nil {
		return err
	}
	err = json.Unmarshal(text, into)
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &syntax):
		return usage("%s, line %d: this is no %s: %w", path, usertext.Line(text, int(syntax.Offset)-1), what, err)
	case errors.As(err, &kind):
		return usage("%s, line %d: this is no %s: %w", path, usertext.Line(text, int(kind.Offset)-1), what, err)
	}
	return usage("%s is no %s: %w", path, what, err)
}

// readPair reads a certificate and its key.
func readPair(cert, key string) (tls.Certificate, error) {
	certPEM, err := usertext.ReadPEM(cert)
	if err != nil {
		return tls.Certificate{}, err
	}
	keyPEM, err := usertext.ReadPEM(key)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certPEM, keyPEM)
}

// readPassword reads a file that holds a password, which ends before the last line
// ends.
func readPassword(path string) (string, error) {
	text, err := usertext.Read(path, usertext.SecretBytesMax)
	return strings.TrimRight(string(text), "\n"), err
}

// ragged tells whether a password has blanks around it or more than one line. Such
// are rarely meant: echo on Windows, for one, writes a blank before the line's end.
func ragged(password string) bool {
	return strings.TrimSpace(password) != password || strings.Contains(password, "\n")
}

// doubtPassword tells once that the file's password looks odd. It counts as it is,
// since a user may have such a one.
func (c *credentials) doubtPassword(t *terminal, password string) {
	if ragged(password) && !c.doubted {
		c.doubted = true
		fmt.Fprintf(t.err, "note: the password in %s has a blank before or after it, or a second line, which counts\n", c.passwordFile)
	}
}

// checkNewPassword refuses such a password from a file or a pipe: other programs
// would log in with something else.
func checkNewPassword(password string) error {
	if !ragged(password) {
		return nil
	}
	return usage("the new password has a blank before or after it, or a second line").
		because("echo on Windows writes a blank before the end of the line").
		suggest("take it away", "MILLRACE_NEW_PASSWORD=…    if it is a part of the password")
}
