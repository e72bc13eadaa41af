package config

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/usertext"
)

// A form says how a setting is written, and which values are valid.
type form struct {
	path    bool // it names a file or a folder, so blanks count
	size    bool // it counts bytes, and may have a unit
	perNode bool // it may contain {{.NodeName}}
	secret  bool // it has no flag, is never shown, and is taken as it is written
	url     bool // a user part in it is never shown
	// respell, if set, turns other spellings of a value into the usual one.
	respell func(text string) string
	// check, if set, reports the problems of the value that field points to.
	check func(field any, bad complain)
}

// complain reports a problem of one setting.
type complain func(format string, args ...any)

var (
	anyValue     = form{}
	filePath     = form{path: true}
	anyURL       = form{url: true}
	folderPath   = form{path: true, check: checked(checkFolder).check}
	hostOrIP     = form{respell: withoutBrackets}
	password     = form{secret: true, check: checked(checkPassword).check}
	port         = checked(checkPort)
	verification = orEmpty(oneOf(nil, verifications...))
	// timeout allows 0, because settings files of 0.1 contain such zeros.
	timeout = orZero(span("1ms", "365d"), "the default")
)

// checkPassword refuses what readers of environment files leave around a value. Nobody would log
// in with it, and removing it could change a password that is meant so.
func checkPassword(text string, bad complain) {
	if strings.TrimSpace(text) != text || strings.ContainsAny(text, "\r\n") {
		bad("it has a blank before or after it, or a line break")
	} else if withoutQuotes(text) != text {
		bad("it has quotes around it; if they belong to the password, use bootstrap.admin_password_file")
	}
}

func checked[T any](check func(T, complain)) form {
	return form{check: func(field any, bad complain) { check(*field.(*T), bad) }}
}

// each is a list whose items must pass check.
func each(check func(string, complain)) form {
	return checked(func(list []string, bad complain) {
		for _, item := range list {
			check(item, bad)
		}
	})
}

func sized(f form) form {
	f.size = true
	return f
}

func perNode(f form) form {
	f.perNode = true
	return f
}

// orEmpty also allows the empty text.
func orEmpty(f form) form {
	check := f.check
	f.check = func(field any, bad complain) {
		if *field.(*string) != "" {
			check(field, bad)
		}
	}
	return f
}

// synonyms maps the words that RabbitMQ and other programs use to ours.
type synonyms map[string]string

// spelled reads words and their synonyms in any case, and with - in place of _.
func spelled(others synonyms, words ...string) form {
	return form{respell: func(text string) string {
		word := strings.ReplaceAll(strings.ToLower(text), "-", "_")
		if ours, ok := others[word]; ok {
			return ours
		}
		if slices.Contains(words, word) {
			return word
		}
		return text
	}}
}

// exactly is one of some words, in their own spelling.
func exactly(words ...string) form {
	return checked(func(word string, bad complain) {
		if !slices.Contains(words, word) {
			bad("%q is none of %s", word, strings.Join(words, ", "))
		}
	})
}

// oneOf is one of some words, in any spelling.
func oneOf(others synonyms, words ...string) form {
	return form{respell: spelled(others, words...).respell, check: exactly(words...).check}
}

func atLeast[N int | int64](least N) form {
	return checked(func(n N, bad complain) {
		if n < least {
			bad("%d is below %d", n, least)
		}
	})
}

func between(least, most int) form {
	return checked(func(n int, bad complain) {
		if n < least || n > most {
			bad("%d is not from %d to %d", n, least, most)
		}
	})
}

// span bounds a duration. The generous upper bounds catch numbers that were not meant as seconds.
func span(least, most string) form {
	from, _ := usertext.Duration(least)
	to, _ := usertext.Duration(most)
	return checked(func(d time.Duration, bad complain) {
		if d < from || d > to {
			bad("%s is not from %s to %s", d, least, most)
		}
	})
}

// orZero also allows a duration of 0, which has a meaning of its own.
func orZero(f form, meaning string) form {
	return checked(func(d time.Duration, bad complain) {
		if d != 0 {
			f.check(&d, func(format string, args ...any) { bad(format+"; 0 = "+meaning, args...) })
		}
	})
}

// heartbeat is a span, or negative for none. Users write 0 for none, as in RabbitMQ, but the broker
// takes 0 for its default.
func heartbeat(least, most string) form {
	f := checked(func(d time.Duration, bad complain) {
		if d >= 0 {
			span(least, most).check(&d, func(format string, args ...any) { bad(format+"; 0 = none", args...) })
		}
	})
	f.respell = func(text string) string {
		if d, ok := usertext.Duration(text); ok && d == 0 {
			return "-1s"
		}
		return text
	}
	return f
}

func checkFolder(dir string, bad complain) {
	if dir == "" {
		bad("must name a folder")
	}
}

// withoutBrackets takes an IPv6 address out of the brackets that it has in a URL. The node would add a second pair.
func withoutBrackets(host string) string {
	inner := strings.Trim(host, "[]")
	if _, err := netip.ParseAddr(inner); err == nil && host == "["+inner+"]" {
		return inner
	}
	return host
}

// address is a host:port. A refusal gives an example with the setting's usual port.
func address(usual int) form { return checked(checkAddress(usual)) }

func addressOrOff(usual int) form {
	return form{respell: spelled(synonyms{"none": ""}).respell, check: orEmpty(address(usual)).check}
}

func checkAddress(usual int) func(string, complain) {
	return func(addr string, bad complain) {
		_, port, err := net.SplitHostPort(addr)
		switch n, notNumber := strconv.Atoi(port); {
		case notNumber == nil && n >= 0 && n <= 65535:
		case strings.Contains(addr, "://"):
			bad("%q is not a host:port; leave out the scheme, as in localhost:%d", addr, usual)
		case err != nil:
			bad("%q is not a host:port, such as localhost:%[2]d or :%[2]d", addr, usual)
		default:
			bad("%q has no port from 0 to 65535 (0 = any free one)", addr)
		}
	}
}

// advertised is an address that others connect to. It may be empty.
func advertised(usual int) form {
	return checked(func(addr string, bad complain) {
		if _, port, _ := net.SplitHostPort(addr); port == "0" {
			bad("%q has no port", addr)
		} else if addr != "" {
			checkAddress(usual)(addr, bad)
		}
	})
}

// advertisedToClients also refuses 0.0.0.0, which would send each client to its own machine.
func advertisedToClients(usual int) form {
	return checked(func(addr string, bad complain) {
		advertised(usual).check(&addr, bad)
		if host, _, _ := net.SplitHostPort(addr); net.ParseIP(host).IsUnspecified() {
			bad("%q stands for all interfaces; name a host that clients can reach", addr)
		}
	})
}

func checkPort(n int, bad complain) {
	if n < 0 || n > 65535 {
		bad("%d is not a port (0 to 65535; 0 = the port that is listened on)", n)
	}
}

func checkHost(host string, bad complain) {
	if host == "" || strings.ContainsAny(host, ":/*@ ") {
		bad("%q is not a bare host name, such as broker.example.com", host)
	}
}

func checkNodeName(name string, bad complain) {
	if strings.ContainsAny(name, "/\\\x00 ") || len(name) > 255 {
		bad("%q: at most 255 bytes, without blanks and slashes", name)
	}
}

func checkPattern(text string, bad complain) {
	if _, err := regexp.Compile(text); err != nil {
		bad("%q is not a regular expression: %v", text, err)
	}
}

func checkRack(rack string, bad complain) {
	if !printable(rack) {
		bad("%q must be at most 255 bytes of UTF-8 without control characters", rack)
	}
}

func checkUser(name string, bad complain) {
	if !printable(name) || strings.Contains(name, ":") {
		bad("%q must be at most 255 bytes of UTF-8 without colons and control characters", name)
	}
}

func checkVHost(name string, bad complain) {
	if !printable(name) {
		bad("%q must be at most 255 bytes of UTF-8 without control characters", name)
	}
}

func printable(name string) bool {
	return len(name) <= 255 && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

func checkHTTPConnections(n int, bad complain) {
	const least = 16 // enough for two browsers and health checks
	if n < least {
		bad("%d are too few: %d at least, so that health checks always get in", n, least)
	}
}

func checkNodes(n int, bad complain) {
	const most = 255
	if n < 1 || n > most {
		bad("%d is not a number of nodes from 1 to %d", n, most)
	}
}

func checkMemory(bytes int64, bad complain) {
	const least = 128 << 20 // what a node with some streams and clients needs
	if bytes != 0 && bytes < least {
		bad("%d bytes are too few for a node: 0, for what the system says, or %d at least", bytes, least)
	}
}

func checkFreeMin(bytes int64, bad complain) {
	if bytes < 0 {
		bad("%d bytes: 0, for no limit, or more", bytes)
	}
}
