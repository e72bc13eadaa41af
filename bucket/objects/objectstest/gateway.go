package objectstest

import (
	"io"
	"net/http"
	"strings"
	"time"
)

// Pages are the answers of gateways that don't reach their store, by name.
var Pages = map[string]Interceptor{
	"maintenance":  page(http.StatusOK, "text/html", "<html><body>Back soon</body></html>"),
	"empty":        page(http.StatusOK, "", ""),
	"json":         page(http.StatusOK, "application/json", `{"status":"ok"}`),
	"buckets":      page(http.StatusOK, "application/xml", "<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>"),
	"error as 200": page(http.StatusOK, "application/xml", "<Error><Code>InternalError</Code></Error>"),
	"no route":     page(http.StatusNotFound, "text/html", "<html><body>404 Not Found</body></html>"),
	"bare 404":     page(http.StatusNotFound, "", ""),
	"forbidden":    page(http.StatusForbidden, "text/html", "<html><body>Blocked</body></html>"),
	"login":        page(http.StatusFound, "text/html", `<a href="/login">Found</a>`),
	// A web server gives a file a date, and serves ranges of it.
	"static file": func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		http.ServeContent(w, r, "index.html", time.Unix(1e9, 0), strings.NewReader("<html><body>Welcome</body></html>"))
	},
}

func page(status int, contentType, body string) Interceptor {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		if contentType != "" {
			w.Header().Set("Content-Type", contentType)
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

// Only returns an Interceptor that gives some requests to another one, and the rest to the store.
func Only(selects func(*http.Request) bool, answer Interceptor) Interceptor {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if selects(r) {
			answer(w, r, store)
			return
		}
		store.ServeHTTP(w, r)
	}
}
