package admin

import (
	"sync"
	"unicode/utf8"

	"github.com/millrace/millrace/admin/router"
)

// rawBytes returns the bytes of a name that is not UTF-8, and nil for other names. A
// reference may hold any bytes, but JSON replaces invalid ones with U+FFFD. So answers
// repeat such a name in a second field, as base64.
func rawBytes(name string) []byte {
	if utf8.ValidString(name) {
		return nil
	}
	return []byte(name)
}

// Exact returns the original name from a JSON field and its base64 companion.
func Exact(name string, bytes []byte) string {
	if len(bytes) > 0 {
		return string(bytes)
	}
	return name
}

// routeTable has the API's paths. Its handlers are never called.
var routeTable = sync.OnceValue(func() *router.Router {
	var s Server
	return s.router(s.apiRoutes(Parts{}), nil)
})

// InQuery moves the names of a call from its path to its query, where every name is safe.
// It returns other addresses unchanged.
func InQuery(method, address string) string { return routeTable().InQuery(method, address) }
