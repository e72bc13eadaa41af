package admin

import (
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestFindings_theReferenceListsEveryKind(t *testing.T) {
	read := func(file string) string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	page := read("../docs/reference/findings.md")
	kinds := regexp.MustCompile(`Kind = "(.+?)"`).FindAllStringSubmatch(read("guards_findings.go")+read("../mirror/promote_findings.go"), -1)
	for _, kind := range kinds {
		if !strings.Contains(page, "`"+kind[1]+"`") {
			t.Errorf("findings.md lacks %s", kind[1])
		}
	}
	if len(kinds) < 20 {
		t.Errorf("only %d kinds were found", len(kinds))
	}
}

// FuzzFindingHeader: any text gives headers of printable ASCII within their bound, and a short one comes back whole.
func FuzzFindingHeader(f *testing.F) {
	for _, text := range []string{"plain", "a\r\nSet-Cookie: x", "bül 😀\x7f", "\xff", strings.Repeat("😀", 5000)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		FindingsIn(http.Header{FindingHeader: {text}})
		r := &Request{writer: httptest.NewRecorder()}
		for range 50 {
			r.addFinding(note(FindingPartition, "x%s", text))
		}
		header := r.writer.Header()
		all := strings.Join(header.Values(FindingHeader), "")
		if len(all) > findingHeadersBytesMax || strings.ContainsFunc(all, func(r rune) bool { return r < ' ' || r > '~' }) {
			t.Fatalf("the headers are %q", all)
		}
		whole := len(text) < 100 && utf8.ValidString(text)
		if list := FindingsIn(header); len(list) == 0 || whole && list[0].Text != "x"+text {
			t.Errorf("%q comes back as %+v", text, list)
		}
	})
}

func TestFindings_consumersToRewindAfterARecovery(t *testing.T) {
	h := newFixture(t)
	h.fill("input")
	h.create("/", "results", nil)
	ask[MovedOffset](h, "PUT", "/api/v1/streams/%2F/input/tracking/worker", SetOffset{Offset: new(uint64(3))})
	for complete, want := range map[bool]int{true: 0, false: 1} {
		r := &Request{Request: newRequest(t, "POST", "/", ""), View: h.view(), writer: httptest.NewRecorder()}
		h.server().Peers.noteRewinds(r, []RecoveredStream{{VHost: "/", Stream: "results", From: "n1", Complete: complete}})
		if len(r.findings) != want || want == 1 && !strings.HasSuffix(r.findings[0].Text, `: "worker" of "input"`) {
			t.Errorf("complete %v: %+v", complete, r.findings)
		}
	}
}
