package session

import (
	"fmt"
	"hash/crc32"
	"net/http"
)

// Header carries Secrets.Token. The request that signs in sends the value New instead.
const (
	Header = "X-Millrace-Session"
	New    = "new"
)

// SecretsOf returns the secrets of a request. ok is false if it claims no session.
func SecretsOf(req *http.Request) (s Secrets, ok bool) {
	s.Token = req.Header.Get(Header)
	if cookie, err := req.Cookie(cookieName(req)); err == nil {
		s.Cookie = cookie.Value
	}
	return s, s.Token != "" && s.Token != New
}

// SetCookie sends the cookie. An empty value makes the browser delete it.
func SetCookie(w http.ResponseWriter, req *http.Request, value string) {
	cookie := &http.Cookie{
		Name: cookieName(req), Value: value, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: req.TLS != nil || req.Header.Get("X-Forwarded-Proto") == "https",
	}
	if value == "" {
		cookie.MaxAge = -1
	}
	http.SetCookie(w, cookie)
}

// cookieName depends on the port, so that nodes on one host keep each other's cookies.
func cookieName(req *http.Request) string {
	return fmt.Sprintf("millrace_%08x", crc32.ChecksumIEEE([]byte(req.Host)))
}
