package cli

import "testing"

func TestWithoutLogins(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{"a":"https://bob:p@ss\u0026@host/keys","b":"x@y"}`:        `{"a":"https://(hidden)@host/keys","b":"x@y"}`,
		`"Get \"https://host/keys?a=1\u0026sig=s\": refused, why?"`: `"Get \"https://host/keys?(hidden)\": refused, why?"`,
		`http://host:7080/a@b is it?`:                               `http://host:7080/a@b is it?`,
	} {
		if got := string(withoutLogins([]byte(text))); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
