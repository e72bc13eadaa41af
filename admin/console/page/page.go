package page

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
)

//go:embed files
var embedded embed.FS

// contentTypes replaces the system's table, which gives scripts a wrong type on some machines.
var contentTypes = map[string]string{".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}

type file struct {
	plain, packed    []byte
	contentType, tag string
}

// files maps the path of a URL to its file. All reads and writes are in memory and can't fail.
var files = sync.OnceValue(func() map[string]file {
	all, packer := map[string]file{}, gzip.NewWriter(nil)
	_ = fs.WalkDir(embedded, "files", func(name string, entry fs.DirEntry, _ error) error {
		if entry.IsDir() {
			return nil
		}
		plain, _ := embedded.ReadFile(name)
		var packed bytes.Buffer
		packer.Reset(&packed)
		_, _ = packer.Write(plain)
		_ = packer.Close()
		all["/page"+strings.TrimPrefix(name, "files")] = file{plain, packed.Bytes(), contentTypes[path.Ext(name)], fmt.Sprintf(`W/"%.12x"`, sha256.Sum256(plain))}
		return nil
	})
	all["/"] = all["/page/index.html"]
	return all
})

// Owns reports whether Serve is responsible for a path.
func Owns(path string) bool { return path == "/" || strings.HasPrefix(path, "/page/") }

// Serve sends a file. Browsers revalidate their copy on each load, so they notice an upgrade.
func Serve(w http.ResponseWriter, req *http.Request) {
	f, ok := files()[req.URL.Path]
	if !ok {
		http.NotFound(w, req)
		return
	}
	h, body := w.Header(), f.plain
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", f.tag)
	h.Set("Vary", "Accept-Encoding")
	if req.Header.Get("If-None-Match") == f.tag {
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
