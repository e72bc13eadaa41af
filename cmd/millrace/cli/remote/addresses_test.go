package remote

import (
	"slices"
	"testing"
)

func TestStreamAddresses(t *testing.T) {
	rows := []struct {
		text string
		want []string // nil: refused
	}{
		{"localhost:5552", []string{"localhost:5552"}},
		{"a:5552,b:5553", []string{"a:5552", "b:5553"}},
		{" a , b:1 ,, a", []string{"a:9", "b:1"}},
		{"10.0.0.1", []string{"10.0.0.1:9"}},
		{"::1, [::1]:5552, [fe80::1%eth0]", []string{"[::1]:9", "[::1]:5552", "[fe80::1%eth0]:9"}},
		{":5552", []string{":5552"}},
		{"a:b:c", nil},
		{"a:99999", nil},
		{"a:port", nil},
		{"http://a", nil},
		{"http://a:5552", nil},
		{"a/b", nil},
	}
	for _, r := range rows {
		got, err := streamAddresses(r.text, "9")
		if !slices.Equal(got, r.want) || (err != nil) != (r.want == nil) {
			t.Errorf("%q gives %q, %v; want %q", r.text, got, err, r.want)
		}
	}
}

func TestHTTPAddresses(t *testing.T) {
	rows := []struct {
		text   string
		secure bool
		want   []string // nil: refused
	}{
		{"http://localhost:7080", false, []string{"http://localhost:7080"}},
		{"localhost:7090", false, []string{"http://localhost:7090"}},
		{"localhost:7090", true, []string{"https://localhost:7090"}},
		{"a, https://b:7443/", false, []string{"http://a:7080", "http://a", "https://b:7443"}},
		{"https://proxy/millrace/", false, []string{"https://proxy:7080/millrace", "https://proxy/millrace"}},
		{"::1,[::1]:1,http://[::1]", false, []string{"http://[::1]:7080", "http://[::1]", "http://[::1]:1", "http://[::1]:7080", "http://[::1]"}},
		{"http://guest:guest@a:7080", false, []string{"http://a:7080"}},
		{"ftp://a", false, nil},
		{"http://a:port", false, nil},
		{"http://a b", false, nil},
	}
	for _, r := range rows {
		got, err := httpAddresses(r.text, r.secure)
		if !slices.Equal(got, r.want) || (err != nil) != (r.want == nil) {
			t.Errorf("%q gives %q, %v; want %q", r.text, got, err, r.want)
		}
	}
}
