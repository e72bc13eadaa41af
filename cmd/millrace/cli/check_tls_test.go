package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func TestCheckTLS_suggestsWhatRenewsTheCertificate(t *testing.T) {
	soon := time.Now().Add(day)
	late := soon.Add(100 * day)
	for _, row := range []struct {
		certificate admin.Certificate
		want        []string
	}{
		{admin.Certificate{For: "clients", Ends: soon}, []string{"cert server"}},
		{admin.Certificate{For: "nodes", Ends: soon}, []string{"cert issue"}},
		{admin.Certificate{For: "clients", Ends: soon, LimitedBy: "CN=ca"}, []string{"cert init-ca"}},
		{admin.Certificate{For: "nodes", Ends: soon, LimitedBy: "CN=ca"}, []string{"cert init-ca"}},
		{admin.Certificate{For: "clients", Ends: late, LimitedBy: "CN=ca", MissingHost: "b"}, []string{"cert server"}},
		{admin.Certificate{For: "clients", Ends: late, Error: "no PEM"}, nil},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(admin.Status{Certificates: []admin.Certificate{row.certificate}})
		}))
		t.Cleanup(node.Close)
		root := newRoot(&terminal.Terminal{Out: io.Discard, Err: io.Discard, Getenv: func(string) string { return "" }})
		root.SetArgs([]string{"check", "tls", "--addr", node.URL, "--profile", "none"})
		advice := strings.Join(terminal.Explain(root.ExecuteContext(t.Context())).Try, "\n")
		if got := regexp.MustCompile(`cert \S+`).FindAllString(advice, -1); advice == "" || !slices.Equal(got, row.want) {
			t.Errorf("%+v: %q, want %q", row.certificate, advice, row.want)
		}
	}
}
