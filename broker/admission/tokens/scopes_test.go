package tokens

import (
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/cluster/catalog"
)

func TestRights(t *testing.T) {
	for _, row := range []struct {
		scope, vhost, name string
		enters, reads      bool
	}{
		{"read:*/*", "/", "orders", true, true},
		{"write:*/*", "/", "orders", true, false},
		{"read:%2F/orders", "/", "orders", true, true},
		{"read:%2f/orders", "/", "orders-1", true, false},
		{"read:%2F/orders", "/", "old-orders", true, false},
		{"read:%2F/orders", "/", "Orders", true, false},
		{"read:%2F/orders-*", "shop", "orders-1", false, false},
		{"read:sh*/a*b*c", "shop", "a/b\nbc", true, true},
		{"read:shop/ab*ba", "shop", "aba", true, false},
		{"read:shop/a.c", "shop", "abc", true, false},
		{"read:shop/%2A", "shop", "x", true, false},
		{"read:shop/%2A+%C3%A4", "shop", "*+ä", true, true},
		{"read:shop/orders/eu.*", "shop", "orders", true, true},
		{"read:*/{vhost}-{sub}-*", "shop", "shop-ann-1", true, true},
		{"read:*/{vhost}-{sub}-*", "shop", "shop-bob-1", true, false},
		{"read:*/{star}", "shop", "orders", true, false},
		{"read:*/{star}", "shop", "*", true, true},
		{"read:*/{percent}", "shop", "%41", true, true},
		{"read:*/{absent}*", "shop", "orders", true, false},
		{"read:*/{empty}*", "shop", "orders", true, false},
		{"read:*", "/", "orders", false, false},
		{"read:*/*/*/*", "/", "orders", false, false},
		{"read:*/%zz*", "/", "%zz", false, false},
		{"read:*/%00", "shop", "shop", false, false},
		{"READ:*/*", "/", "orders", false, false},
		{"tag:administrator", "/", "orders", false, false},
	} {
		var r Rights
		r.add(row.scope, claims{"sub": "ann", "star": "*", "percent": "%41", "empty": ""})
		if enters, reads := r.MayEnter(row.vhost), r.Allows(row.vhost, catalog.Read, row.name); enters != row.enters || reads != row.reads {
			t.Errorf("%s for %q in %q: enters %t, reads %t", row.scope, row.name, row.vhost, enters, reads)
		}
	}
}

func TestRights_groups(t *testing.T) {
	for _, row := range []struct{ scopes, allowed string }{
		{"read:*/*", "ann-1 connect connect-sink"},
		{"write:*/amq.group.connect", "ann-1 connect connect-sink"}, // a worker's token from before there were groups scopes
		{"read:*/amq.group.*", "ann-1 connect connect-sink"},
		{"groups:shop/{sub}-*", "ann-1"},
		{"groups:*/connect-* write:*/amq.group.connect", "connect connect-sink"},
		{"groups:*/connect-* read:*/* configure:*/*", "connect-sink"},
		{"groups:*/connect write:*/*", "ann-1 connect connect-sink"},
		{"groups:other/*", ""},
		{"groups:*", ""},
		{"groups:*/*/*", ""},
		{"groups:*/%zz*", ""},
	} {
		var r Rights
		for scope := range strings.FieldsSeq(row.scopes) {
			r.add(scope, claims{"sub": "ann"})
		}
		allowed := slices.DeleteFunc([]string{"ann-1", "connect", "connect-sink"}, func(group string) bool { return !r.AllowsGroup("shop", group) })
		if got := strings.Join(allowed, " "); got != row.allowed {
			t.Errorf("%s allows %q, want %q", row.scopes, got, row.allowed)
		}
	}
}

func TestRights_routingKeys(t *testing.T) {
	var r Rights
	r.add("write:*/events/eu.*", nil)
	r.add("write:*/logs", nil)
	for want, rows := range map[bool][][2]string{true: {{"events", "eu.de"}, {"logs", "us"}, {"logs", ""}}, false: {{"events", "us"}, {"other", "eu.de"}}} {
		for _, row := range rows {
			if r.AllowsKey("/", catalog.Write, row[0], row[1]) != want {
				t.Errorf("%q: want %t", row, want)
			}
		}
	}
}

func TestRights_aScopeWithoutKeyLiftsNoLimit(t *testing.T) {
	for _, row := range []struct {
		scopes, key string
		allowed     bool
	}{
		{"read:*/* read:*/amq.topic/eu.*", "#", false},
		{"read:*/amq.topic/eu.* read:*/amq.topic", "us.ny", false},
		{"read:*/* read:*/amq.topic/eu.*", "eu.de", true},
		{"read:*/amq.topic/us.* read:*/amq.topic/eu.*", "eu.de", true},
		{"read:*/*/* read:*/amq.topic/eu.*", "#", true},
		{"read:*/* read:*/events/eu.*", "#", true},
		{"read:*/* read:shop/amq.topic/eu.*", "#", true},
		{"read:*/* write:*/amq.topic/eu.*", "#", true},
		{"write:*/*", "#", false},
	} {
		var r Rights
		for scope := range strings.FieldsSeq(row.scopes) {
			r.add(scope, nil)
		}
		if r.AllowsKey("/", catalog.Read, "amq.topic", row.key) != row.allowed {
			t.Errorf("%s, key %q: want %t", row.scopes, row.key, row.allowed)
		}
	}
}

func TestScopeReader(t *testing.T) {
	aliases := []string{"CN=ops,O=shop=mq.tag:a mq.tag:b", "dev = mq.tag:c", "dev=mq.tag:d"}
	for _, row := range []struct{ prefix, claim, payload, tags string }{
		{"", "", `{"scope": "openid mq.tag:a  other.tag:b tag:c mqXtag:d mq.tag:a"}`, "a"},
		{"", "", `{"scope": ["mq.tag:a", 7, null, "x mq.tag:b"], "roles": ["mq.tag:c"]}`, "a"},
		{"api://mq/", "", `{"scope": "api://mq/tag:a mq.tag:b"}`, "a"},
		{"None", "", `{"scope": "tag:a mq.tag:b"}`, "a"},
		{"", "roles", `{"scope": "dev", "roles": ["CN=ops,O=shop"]}`, "a b c d"},
		{"", "realm_access.roles", `{"realm_access": {"roles": ["dev"]}}`, "c d"},
		{"", "https://example.com/roles", `{"https://example.com/roles": "dev"}`, "c d"},
		{"", "authorization.permissions.scopes", `{"authorization": {"permissions": [{"scopes": ["mq.tag:a"]}, {"scopes": "mq.tag:b"}]}}`, "a b"},
		{"", "", `{"authorization": {"permissions": [{"rsname": "x", "scopes": ["mq.tag:a"]}, {"rsname": "y"}]}}`, "a"},
		{"", "rights", `{"rights": {"mq": ["tag:a"], "other": ["tag:b"]}}`, "a"},
	} {
		var c claims
		if err := json.Unmarshal([]byte(row.payload), &c); err != nil {
			t.Fatal(err)
		}
		reader := newScopeReader(Config{ResourceServerID: "mq", ScopePrefix: row.prefix, ScopeClaims: strings.Fields(row.claim), ScopeAliases: aliases})
		if got := reader.rights(c).Tags; !slices.Equal(got, strings.Fields(row.tags)) {
			t.Errorf("%s gives the tags %q, want %s", row.payload, got, row.tags)
		}
	}
}

// FuzzScope compares a scope with regular expressions that are made of it in another way.
func FuzzScope(f *testing.F) {
	f.Add("read:%2F/a*b*b", "/", "abb", "ann")
	f.Add("read:*/{sub}-*/k", "shop", "*-1", "*")
	f.Add("read:{vhost}/%7Bsub}{vhost}", "v", "{sub}v", "%")
	f.Add("tag:x", "", "", "")
	f.Add("groups:*/{sub}-*", "shop", "ann-1", "ann")
	f.Fuzz(func(t *testing.T, scope, vhost, name, user string) {
		var r Rights
		valid := r.add(scope, claims{"sub": user})
		enters, reads := r.MayEnter(vhost), r.Allows(vhost, catalog.Read, name)
		rest, isRead := strings.CutPrefix(scope, "read:")
		if reads && (!enters || !isRead) || enters && !valid {
			t.Fatalf("valid %t, enters %t, reads %t", valid, enters, reads)
		}
		limits := strings.HasPrefix(scope+":", "groups:")
		if uses := r.AllowsGroup(vhost, name); limits && (enters || uses && !valid) || !limits && !uses {
			t.Fatalf("valid %t, enters %t, uses the group %t", valid, enters, uses)
		}
		plain, _ := url.PathUnescape(rest)
		if !valid || !isRead || strings.Contains(scope, "{") || !utf8.ValidString(plain+" "+vhost+" "+name) || len(scope) > 1000 {
			return
		}
		matches := func(pattern, text string) bool {
			parts := strings.Split(pattern, "*")
			for i := range parts {
				parts[i], _ = url.PathUnescape(parts[i])
				parts[i] = regexp.QuoteMeta(parts[i])
			}
			return regexp.MustCompile(`(?s)^` + strings.Join(parts, ".*") + `$`).MatchString(text)
		}
		parts := strings.Split(rest, "/")
		if want := matches(parts[0], vhost); enters != want || reads != (want && matches(parts[1], name)) {
			t.Fatalf("enters %t, reads %t", enters, reads)
		}
	})
}
