package remote

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/broker/admission/tokens"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/node/config"
)

// credentials are the login flags. None takes the password itself, because other users of the machine
// can see a command line. Only a stream URL can carry one, as it does for client libraries.
type credentials struct {
	User, passwordFile string
	warned             bool   // warnOfStraySpace has printed its note
	read               string // the password from the file, which may be a pipe that can be read only once
	inURL              string // the password from a stream URL
}

func (c *credentials) addFlags(flags *pflag.FlagSet, t *terminal.Terminal) {
	administrator, _, _ := firstAdministrator(t)
	// The profile that this flag names is applied before the command runs.
	flags.String("profile", t.Getenv("MILLRACE_PROFILE"), "saved addresses and login to use, or none (MILLRACE_PROFILE; see millrace profile)")
	flags.StringVar(&c.User, "user", cmp.Or(t.Getenv("MILLRACE_USER"), administrator, "guest"), "user to log in as (MILLRACE_USER)")
	flags.StringVar(&c.passwordFile, "password-file", t.Getenv("MILLRACE_PASSWORD_FILE"),
		"file that holds the password or an OAuth 2 token (MILLRACE_PASSWORD_FILE, or MILLRACE_PASSWORD itself; default guest)")
}

// firstAdministrator returns the login that a node's own variables name, if it has a password or
// an existing file. Commands in the node's container have these variables too.
func firstAdministrator(t *terminal.Terminal) (user, password, passwordFile string) {
	user = t.Getenv("MILLRACE_BOOTSTRAP__ADMIN_USER")
	password = t.Getenv("MILLRACE_BOOTSTRAP__ADMIN_PASSWORD")
	passwordFile = t.Getenv("MILLRACE_BOOTSTRAP__ADMIN_PASSWORD_FILE")
	if t.Getenv(config.ImageVariable) != "" {
		user = cmp.Or(user, t.Getenv("RABBITMQ_DEFAULT_USER"))
		if password+passwordFile == "" {
			user = cmp.Or(user, "guest")
			password = t.Getenv("RABBITMQ_DEFAULT_PASS")
		}
	}
	if password != "" {
		passwordFile = ""
	} else if _, err := os.Stat(passwordFile); err != nil {
		return "", "", ""
	}
	return cmp.Or(user, "admin"), password, passwordFile
}

func (c *credentials) Password(t *terminal.Terminal) (string, error) {
	if c.inURL != "" {
		return c.inURL, nil
	}
	if user, password, file := firstAdministrator(t); c.User == user && c.passwordFile == "" && t.Getenv("MILLRACE_PASSWORD") == "" {
		c.passwordFile = file
		if file == "" && user != "" {
			return password, nil
		}
	}
	if c.passwordFile == "" {
		return cmp.Or(t.Getenv("MILLRACE_PASSWORD"), "guest"), nil
	}
	if c.read != "" {
		return c.read, nil
	}
	password, err := ReadPassword(c.passwordFile)
	if err != nil {
		return "", terminal.Fail(terminal.BadUsage, "read the password: %w", err)
	}
	if !tokens.Resembles([]byte(password)) {
		c.warnOfStraySpace(t, password)
	}
	c.read = password
	return password, nil
}

// tokenSource returns nil if the password is not a token. The function reads a regular file again
// at each call, so that a long command can outlive its first token.
func (c *credentials) tokenSource(password string) func() string {
	if !tokens.Resembles([]byte(password)) {
		return nil
	}
	return func() string {
		if file, err := os.Stat(c.passwordFile); err == nil && file.Mode().IsRegular() {
			// The file may be empty for a moment while it is being written.
			if newer, _ := ReadPassword(c.passwordFile); tokens.Resembles([]byte(newer)) {
				return strings.TrimSpace(newer)
			}
		}
		return strings.TrimSpace(password)
	}
}

// ReadPassword reads a password file and strips trailing newlines.
func ReadPassword(path string) (string, error) {
	text, err := usertext.Read(path, usertext.SecretBytesMax)
	password := strings.TrimRight(string(text), "\n")
	return cmp.Or(tokenIn(password), password), err
}

// tokenIn returns a token that was saved with quotes, line breaks or "Bearer", or within the issuer's
// whole answer. It returns "" for other text.
func tokenIn(text string) string {
	var answer struct {
		Token string `json:"access_token"`
	}
	if json.Unmarshal([]byte(text), &answer) == nil {
		text = answer.Token
	}
	token := strings.TrimPrefix(strings.Trim(strings.Join(strings.Fields(text), ""), `"'`), "Bearer")
	if !tokens.Resembles([]byte(token)) {
		return ""
	}
	return token
}

// hasStraySpace reports whether a password has surrounding white space or several lines. That is usually a
// mistake: for example, echo on Windows adds a trailing space.
func hasStraySpace(password string) bool {
	return strings.TrimSpace(password) != password || strings.Contains(password, "\n")
}

// warnOfStraySpace warns once about such white space, or an empty file. The password is used unchanged, because it may
// be correct.
func (c *credentials) warnOfStraySpace(t *terminal.Terminal, password string) {
	switch {
	case c.warned:
	case password == "":
		c.warned = true
		fmt.Fprintf(t.Err, "note: the password file %s is empty\n", c.passwordFile)
	case hasStraySpace(password):
		c.warned = true
		fmt.Fprintf(t.Err, "note: the password in %s has a blank before or after it, or a second line; it is used unchanged\n", c.passwordFile)
	}
}

// CheckNewPassword rejects a new password from a file or pipe if it has such white space. Clients
// would probably log in without it, and fail.
func CheckNewPassword(password string) error {
	if !hasStraySpace(password) {
		return nil
	}
	return terminal.Usage("the new password has a blank before or after it, or a second line").
		Because("echo on Windows writes a blank before the end of the line").
		Suggest("remove it", "MILLRACE_NEW_PASSWORD=…    if it is a part of the password")
}
