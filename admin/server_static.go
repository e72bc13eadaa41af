package admin

import (
	_ "embed"
	"net/http"
	"net/http/pprof"

	"github.com/millrace/millrace/admin/console/assets"
)

//go:embed openapi.yaml
var openAPI []byte

// pageRoutes serve the console's files, the API's description and the runtime's profiles.
func pageRoutes() []Route {
	return []Route{
		{"GET", "/{$}", Anyone, here, serving(assets.Serve)},
		{"GET", "/page/{file...}", Anyone, here, serving(assets.Serve)},
		{"GET", "/api/v1/openapi.yaml", Anyone, here, serving(document("application/yaml", openAPI))},
		// The list of profiles has relative links, so its path must end with a slash.
		{"GET", "/debug/pprof", Administrator, here, serving(http.RedirectHandler("/debug/pprof/", http.StatusTemporaryRedirect).ServeHTTP)},
		{"GET", "/debug/pprof/{profile...}", Administrator, here, serving(profile)},
	}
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
