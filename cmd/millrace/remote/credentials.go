package remote

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cmd/millrace/exit"
	"github.com/millrace/millrace/cmd/millrace/terminal"
	"github.com/millrace/millrace/usertext"
)

// credentials are who asks. The password never is a flag's value, where other
// users of the machine would see it.
type credentials struct {
	User, passwordFile string
	doubted            bool // doubtPassword has spoken
}

func (c *credentials) addFlags(flags *pflag.FlagSet, t *terminal.Terminal) {
	flags.StringVar(&c.User, "user", cmp.Or(t.Getenv("MILLRACE_USER"), "guest"), "user to log in as (MILLRACE_USER)")
	flags.StringVar(&c.passwordFile, "password-file", t.Getenv("MILLRACE_PASSWORD_FILE"),
		"file that holds the password (MILLRACE_PASSWORD_FILE, or MILLRACE_PASSWORD itself; default guest)")
}

func (c *credentials) Password(t *terminal.Terminal) (string, error) {
	if c.passwordFile == "" {
		return cmp.Or(t.Getenv("MILLRACE_PASSWORD"), "guest"), nil
	}
	password, err := ReadPassword(c.passwordFile)
	if err != nil {
		return "", exit.Fail(exit.BadUsage, "read the password: %w", err)
	}
	c.doubtPassword(t, password)
	return password, nil
}

// ReadPassword reads a file that holds a password, which ends before the last line
// ends.
func ReadPassword(path string) (string, error) {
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
func (c *credentials) doubtPassword(t *terminal.Terminal, password string) {
	if ragged(password) && !c.doubted {
		c.doubted = true
		fmt.Fprintf(t.Err, "note: the password in %s has a blank before or after it, or a second line, which counts\n", c.passwordFile)
	}
}

// CheckNewPassword refuses such a password from a file or a pipe: other programs
// would log in with something else.
func CheckNewPassword(password string) error {
	if !ragged(password) {
		return nil
	}
	return exit.Usage("the new password has a blank before or after it, or a second line").
		Because("echo on Windows writes a blank before the end of the line").
		Suggest("take it away", "MILLRACE_NEW_PASSWORD=…    if it is a part of the password")
}
