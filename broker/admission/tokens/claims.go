package tokens

import (
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"
)

// claims are the decoded payload of a token.
type claims map[string]any

// readClaims decodes a payload. Of the standard claims it fills only those that are checked, so that
// an odd value in another one refuses no token.
func readClaims(payload []byte) (all claims, standard jwt.Claims, _ error) {
	var raw map[string]json.RawMessage
	if json.Unmarshal(payload, &all) != nil || json.Unmarshal(payload, &raw) != nil {
		return nil, standard, refusal("its claims are not a JSON object, or name a claim twice")
	}
	for _, claim := range []struct {
		name string
		into any
	}{{"iss", &standard.Issuer}, {"aud", &standard.Audience}, {"exp", &standard.Expiry}, {"nbf", &standard.NotBefore}} {
		if all[claim.name] != nil && json.Unmarshal(raw[claim.name], claim.into) != nil {
			return nil, standard, refusal("its claim %s is malformed", claim.name)
		}
	}
	if several := strings.Fields(all.text("aud")); len(several) > 1 {
		standard.Audience = append(standard.Audience, several...)
	}
	if _, number := all["sub"].(float64); number {
		all["sub"] = string(raw["sub"]) // as a float, two long numbers could name one user
	}
	return all, standard, nil
}

// text returns a claim that is a string, or "".
func (c claims) text(name string) string {
	text, _ := c[name].(string)
	return text
}

// find returns the values at a path such as realm_access.roles. The path goes through lists of
// objects. A claim's own name may have dots too, as in https://example.com/roles.
func find(value any, path string) (found []any) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			found = append(found, find(item, path)...)
		}
	case map[string]any:
		for name, inner := range value {
			if name == path {
				found = append(found, inner)
			} else if rest, ok := strings.CutPrefix(path, name+"."); ok {
				found = append(found, find(inner, rest)...)
			}
		}
	}
	return found
}

// words returns the items of a list, or the words of a string.
func words(value any) (all []string) {
	switch value := value.(type) {
	case string:
		return strings.Fields(value)
	case []any:
		for _, item := range value {
			if text, ok := item.(string); ok {
				all = append(all, text)
			}
		}
	}
	return all
}

// scopeReader finds the scopes in a token's claims.
type scopeReader struct {
	paths            []string
	prefix           string
	resourceServerID string
	aliases          map[string][]string
}

// usualScopeClaims are always read. Keycloak's authorization services fill the second.
var usualScopeClaims = []string{"scope", "authorization.permissions.scopes"}

func newScopeReader(c Config) scopeReader {
	r := scopeReader{slices.Concat(usualScopeClaims, c.ScopeClaims), c.prefix(), c.ResourceServerID, map[string][]string{}}
	for _, line := range c.ScopeAliases {
		alias, scopes := splitAlias(line)
		r.aliases[alias] = append(r.aliases[alias], scopes...)
	}
	return r
}

// rights ignores scopes that are malformed or meant for others.
func (r scopeReader) rights(c claims) (rights Rights) {
	var scopes []string // without the prefix
	for _, path := range r.paths {
		for _, value := range find(map[string]any(c), path) {
			if byServer, ok := value.(map[string]any); ok {
				scopes = append(scopes, words(byServer[r.resourceServerID])...)
			}
			for _, word := range words(value) {
				for _, scope := range append([]string{word}, r.aliases[word]...) {
					if rest, ok := strings.CutPrefix(scope, r.prefix); ok {
						scopes = append(scopes, rest)
					}
				}
			}
		}
	}
	slices.Sort(scopes)
	for _, scope := range slices.Compact(scopes) {
		rights.add(scope, c)
	}
	return rights
}
