package admin

import (
	"fmt"
	"hash/crc32"
	"net/http"
)

// SessionHeader carries the token of a console session. The token is one of the session's two secrets, and a cookie
// carries the other. The request that signs in has no token yet, and sends the value SessionNew instead.
const (
	SessionHeader = "X-Millrace-Session"
	SessionNew    = "new"
)

// sessionSecretsOf returns the token and the cookie that a request presents. ok is false if it presents no token.
func sessionSecretsOf(req *http.Request) (s sessionSecrets, ok bool) {
	s.Token = req.Header.Get(SessionHeader)
	if cookie, err := req.Cookie(sessionCookieName(req)); err == nil {
		s.Cookie = cookie.Value
	}
	return s, s.Token != "" && s.Token != SessionNew
}

// setSessionCookie sends the cookie. An empty value makes the browser delete it.
func setSessionCookie(w http.ResponseWriter, req *http.Request, value string) {
	cookie := &http.Cookie{
		Name: sessionCookieName(req), Value: value, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: req.TLS != nil || req.Header.Get("X-Forwarded-Proto") == "https",
	}
	if value == "" {
		cookie.MaxAge = -1
	}
	http.SetCookie(w, cookie)
}

// sessionCookieName depends on the port, so that nodes on one host keep each other's cookies.
func sessionCookieName(req *http.Request) string {
	return fmt.Sprintf("millrace_%08x", crc32.ChecksumIEEE([]byte(req.Host)))
}
