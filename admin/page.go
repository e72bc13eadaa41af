package admin

import (
	"embed"
	"net/http"
	"net/http/pprof"
)

//go:embed page
var pageFiles embed.FS

//go:embed openapi.yaml
var openAPI []byte

// pageRoutes serve the start page, the API's description and the runtime's profiles.
func pageRoutes() []Route {
	return []Route{
		// The page holds no secrets. It needs a login so that the browser asks for the
		// password once and sends it with the page's API calls.
		{"GET", "/{$}", Tenant, here, pageFile("start.html")},
		{"GET", "/page/start.css", Anyone, here, pageFile("start.css")},
		{"GET", "/page/start.js", Anyone, here, pageFile("start.js")},
		{"GET", "/api/v1/openapi.yaml", Anyone, here, serving(document("application/yaml", openAPI))},
		// The list of profiles has relative links, so its path must end with a slash.
		{"GET", "/debug/pprof", Administrator, here, serving(http.RedirectHandler("/debug/pprof/", http.StatusTemporaryRedirect).ServeHTTP)},
		{"GET", "/debug/pprof/{profile...}", Administrator, here, serving(profile)},
	}
}

func pageFile(name string) Handler {
	return serving(func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Cache-Control", "no-cache")
		http.ServeFileFS(w, req, pageFiles, "page/"+name)
	})
}

func document(contentType string, text []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		_, _ = w.Write(text) // fails only if the client is gone
	}
}

func profile(w http.ResponseWriter, req *http.Request) {
	switch req.URL.Path {
	case "/debug/pprof/profile":
		pprof.Profile(w, req)
	case "/debug/pprof/trace":
		pprof.Trace(w, req)
	default:
		pprof.Index(w, req)
	}
}
