package assets

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

func get(path, header, value string) *httptest.ResponseRecorder {
	w, req := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil)
	req.Header.Set(header, value)
	Serve(w, req)
	return w
}

func TestServe_smallAndCached(t *testing.T) {
	total := 0
	for path, f := range loadSite().files {
		first := get(path, "Accept-Encoding", "gzip, br")
		total += first.Body.Len()
		if again := get(path, "If-None-Match", first.Header().Get("ETag")); again.Code != http.StatusNotModified || f.contentType == "" {
			t.Errorf("%s has the type %q, and a second request gets %d", path, f.contentType, again.Code)
		}
	}
	t.Logf("the console has %d bytes with gzip", total)
	if total > 120_000 {
		t.Error("that is more than 120 kB")
	}
	if got := get("/page/lib", "Accept", "*/*").Code; got != http.StatusNotFound {
		t.Errorf("a folder gets %d", got)
	}
}

func TestServe_onlyVersionedFilesAreKept(t *testing.T) {
	script := loadSite().prefix() + "app.js"
	if index := get("/", "Accept", "*/*").Body.String(); !strings.Contains(index, script) {
		t.Errorf("the page does not load %s: %s", script, index)
	}
	for path, kept := range map[string]bool{"/": false, script: true, "/page/app.js": false, "/page/0123456789abcdef/app.js": false} {
		if got := get(path, "Accept", "*/*").Header().Get("Cache-Control"); strings.Contains(got, "immutable") != kept {
			t.Errorf("%s has %q", path, got)
		}
	}
}

func TestVendor_isUnchanged(t *testing.T) {
	sums, err := os.ReadFile("vendor.sha256")
	if err != nil {
		t.Fatal(err)
	}
	for path, f := range loadSite().files {
		if name, ok := strings.CutPrefix(path, "/page/thirdparty/"); ok && !strings.Contains(string(sums), fmt.Sprintf("%x  %s\n", sha256.Sum256(f.plain), name)) {
			t.Errorf("%s differs from vendor.sha256", name)
		}
	}
}

func TestCommentLines_leaveTheCode(t *testing.T) {
	const code = "get(\"http://a\"); // b\n  /** @type {A} */ (a).b(/** @type {C} */ c); /* d */\n"
	if got := commentLines.ReplaceAllString("// a\n  /** b */\n/**\n * c\n *\n */\n"+code, ""); got != "\n\n\n\n\n\n"+code {
		t.Errorf("got %q", got)
	}
}
