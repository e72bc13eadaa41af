//go:build cases

package management

import (
	"bytes"
	"io"
	"net/http"
	"strings"
)

// odd are names that mean something else to paths, queries, shells or JSON. The
// last can only be references.
var odd = []string{
	"..", ".", "a/..", "//", "%2F", "a b+c?d#e;f&g=h", `"größe"|{x}`, strings.Repeat("long", 63), "\xff",
}

// follow is a client that repeats a call wherever a redirect leads, as curl -L does.
func follow(client *http.Client, method, address string, body []byte) (status int, answer string, err error) {
	req, err := http.NewRequest(method, address, bytes.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	req.SetBasicAuth("guest", "guest")
	res, err := client.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res.StatusCode, string(text), err
}
