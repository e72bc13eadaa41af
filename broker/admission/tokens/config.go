package tokens

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// Config holds the settings under oauth.
type Config struct {
	Issuer           string // empty: any
	JWKS             string // an address or a file; empty: the issuer's discovery document names it
	CA               string // a file; empty: the system's authorities
	ResourceServerID string
	VerifyAudience   string   // "off" accepts tokens for any audience
	Algorithms       []string // empty: all of Algorithms
	UserClaims       []string // are tried before sub and client_id
	ScopeClaims      []string // are read beside scope
	ScopePrefix      string   // empty: ResourceServerID and a dot; NoPrefix: none
	ScopeAliases     []string // each is ALIAS=SCOPE SCOPE…
}

// NoPrefix is the ScopePrefix of scopes that have none.
const NoPrefix = "none"

// Algorithms are the signatures that can be allowed. All are asymmetric, so that a node holds
// nothing with which it could make a token.
var Algorithms = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"}

// On reports whether tokens are accepted.
func (c Config) On() bool { return c.Issuer != "" || c.JWKS != "" }

// Validate returns every problem, each with the name of its setting.
func (c Config) Validate() error {
	var all []error
	bad := func(key, format string, args ...any) {
		all = append(all, fmt.Errorf("oauth.%s: %s", key, fmt.Sprintf(format, args...)))
	}
	switch {
	case c.On() && c.ResourceServerID == "":
		bad("resource_server_id", "tokens need it, because it is their audience and begins their scopes")
	case !c.On() && (c.ResourceServerID != "" || c.CA != "" || len(c.ScopeAliases) > 0):
		bad("issuer", "the other oauth settings need it, or oauth.jwks")
	}
	if c.Issuer != "" && c.JWKS == "" {
		if err := checkAddress(c.Issuer); err != nil {
			bad("issuer", "%v", err)
		}
	}
	if isAddress(c.JWKS) {
		if err := checkAddress(c.JWKS); err != nil {
			bad("jwks", "%v", err)
		}
	}
	if c.On() && c.VerifyAudience == "off" && c.Issuer == "" {
		bad("verify_aud", "off needs oauth.issuer, because many issuers can share their keys")
	}
	for _, name := range c.Algorithms {
		if algorithmOf(name) == "" {
			bad("algorithms", "%q is not one of %s", name, strings.Join(Algorithms, ", "))
		}
	}
	for _, line := range c.ScopeAliases {
		alias, scopes := splitAlias(line)
		if alias == "" || len(scopes) == 0 {
			bad("scope_aliases", "%q must read ALIAS=SCOPE", line)
		}
		for _, scope := range scopes {
			if rest, ok := strings.CutPrefix(scope, c.prefix()); !ok || !new(Rights).add(rest, nil) {
				bad("scope_aliases", "%q is not a scope such as %sread:*/* or %[2]stag:monitoring", scope, c.prefix())
			}
		}
	}
	return errors.Join(all...)
}

func (c Config) prefix() string {
	switch {
	case c.ScopePrefix == "":
		return c.ResourceServerID + "."
	case strings.EqualFold(c.ScopePrefix, NoPrefix):
		return ""
	}
	return c.ScopePrefix
}

// algorithmOf returns the usual spelling of an algorithm, or "".
func algorithmOf(name string) string {
	if i := slices.IndexFunc(Algorithms, func(a string) bool { return strings.EqualFold(a, name) }); i >= 0 {
		return Algorithms[i]
	}
	return ""
}

// splitAlias splits at the last equals sign, because a directory's group names contain equals signs.
func splitAlias(line string) (alias string, scopes []string) {
	at := strings.LastIndexByte(line, '=')
	if at < 0 {
		return "", nil
	}
	return strings.TrimSpace(line[:at]), strings.Fields(line[at+1:])
}

func isAddress(source string) bool { return strings.Contains(source, "://") }

// checkAddress refuses an address at which others could replace the keys.
func checkAddress(address string) error {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" {
		return errors.New("it must be an address such as https://login.example.com/realms/shop")
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	switch local := ip.IsLoopback() || strings.EqualFold(u.Hostname(), "localhost"); {
	case u.User != nil:
		return errors.New("the address must have no user or password")
	case u.Scheme != "https" && (u.Scheme != "http" || !local):
		return fmt.Errorf("%.200q must begin with https://, because anyone on the way could replace the keys; only loopback may use http://", address)
	}
	return nil
}
