package assets

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"regexp"
	"strings"
	"sync"
)

//go:embed files
var embedded embed.FS

// contentTypes replaces the system's table, which gives scripts a wrong type on some machines.
var contentTypes = map[string]string{".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}

// commentLines are the lines of a script that hold only a comment. They are sent empty, so line numbers stay right.
var commentLines = regexp.MustCompile(`(?m)^ *(//.*|/\*\*([^*\n]|\*[^/\n])*(\*/)?| \*( .*|/)?)$`)

type file struct {
	plain, packed []byte
	contentType   string
}

// A site holds the files, ready to send.
type site struct {
	files map[string]file // by the path of the URL
	// version is a hash of all files. index.html loads the others from /page/VERSION/, so a
	// browser may keep them for ever and still notices an upgrade.
	version string
}

// loadSite reads and writes only memory, so no step can fail.
var loadSite = sync.OnceValue(func() site {
	s := site{files: map[string]file{}}
	hash := sha256.New()
	_ = fs.WalkDir(embedded, "files", func(name string, entry fs.DirEntry, _ error) error {
		if !entry.IsDir() {
			plain, _ := embedded.ReadFile(name)
			if path.Ext(name) == ".js" && !strings.Contains(name, "/thirdparty/") {
				plain = commentLines.ReplaceAll(plain, nil)
			}
			hash.Write(plain)
			s.files["/page"+strings.TrimPrefix(name, "files")] = newFile(name, plain)
		}
		return nil
	})
	s.version = fmt.Sprintf("%.8x", hash.Sum(nil))
	s.files["/"] = newFile("index.html", bytes.ReplaceAll(s.files["/page/index.html"].plain, []byte("/page/"), []byte(s.prefix())))
	return s
})

func (s site) prefix() string { return "/page/" + s.version + "/" }

func newFile(name string, plain []byte) file {
	var packed bytes.Buffer
	packer := gzip.NewWriter(&packed)
	_, _ = packer.Write(plain)
	_ = packer.Close()
	return file{plain, packed.Bytes(), contentTypes[path.Ext(name)]}
}

// Owns reports whether Serve is responsible for a path.
func Owns(path string) bool { return path == "/" || strings.HasPrefix(path, "/page/") }

// Serve sends a file.
func Serve(w http.ResponseWriter, req *http.Request) {
	s := loadSite()
	name := req.URL.Path
	caching := "no-cache"
	if rest, ok := strings.CutPrefix(name, s.prefix()); ok {
		name = "/page/" + rest
		caching = "max-age=31536000, immutable"
	}
	f, ok := s.files[name]
	if !ok {
		http.NotFound(w, req)
		return
	}
	h := w.Header()
	body := f.plain
	tag := `W/"` + s.version + `"`
	h.Set("Cache-Control", caching)
	h.Set("ETag", tag)
	h.Set("Vary", "Accept-Encoding")
	if req.Header.Get("If-None-Match") == tag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", f.contentType+"; charset=utf-8")
	if strings.Contains(req.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = f.packed
	}
	_, _ = w.Write(body) // fails only if the client is gone
}
