package harness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"
)

// answerWithin bounds a request, a command and a publish, so that a test cannot hang in them.
const answerWithin = time.Minute

// Answer is the result of an HTTP request.
type Answer struct {
	Status int
	Body   string
	Header http.Header
	Err    error // why no whole answer came

	call string
}

// An Option changes a request, or the client that sends it.
type Option func(*http.Request, *http.Client)

// As logs in as a user.
func As(user, password string) Option {
	return func(r *http.Request, _ *http.Client) { r.SetBasicAuth(user, password) }
}

// Anonymous sends no login.
func Anonymous(r *http.Request, _ *http.Client) { r.Header.Del("Authorization") }

// Header sets a header.
func Header(key, value string) Option {
	return func(r *http.Request, _ *http.Client) { r.Header.Set(key, value) }
}

// Within bounds the wait for the whole answer.
func Within(limit time.Duration) Option {
	return func(_ *http.Request, c *http.Client) { c.Timeout = limit }
}

// Through sends the request by a transport of the caller, for example with TLS.
func Through(transport http.RoundTripper) Option {
	return func(_ *http.Request, c *http.Client) { c.Transport = transport }
}

// Request calls the node over HTTP as guest, and follows redirects. The target is a path of the
// HTTP API, or a whole URL such as n.Management+"/api/queues". It sends a string or a []byte as
// it is, and any other body but nil as JSON.
func (n *Node) Request(method, target string, body any, options ...Option) Answer {
	answer := Answer{call: method + " " + target}
	if strings.HasPrefix(target, "/") {
		target = n.HTTP + target
	}
	answer.Err = answer.fetch(method, target, body, options)
	return answer
}

func (a *Answer) fetch(method, url string, body any, options []Option) error {
	content, err := encode(body)
	if err != nil {
		return err
	}
	request, err := http.NewRequest(method, url, bytes.NewReader(content))
	if err != nil {
		return err
	}
	request.SetBasicAuth("guest", "guest")
	sender := &http.Client{Timeout: answerWithin}
	for _, option := range options {
		option(request, sender)
	}
	response, err := sender.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	a.Status = response.StatusCode
	a.Header = response.Header
	a.Body = string(text)
	return err
}

func encode(body any) ([]byte, error) {
	switch body := body.(type) {
	case nil:
		return nil, nil
	case string:
		return []byte(body), nil
	case []byte:
		return body, nil
	}
	return json.Marshal(body)
}

// Want fails the test unless the answer has the status and contains all parts. It returns the body.
func (a Answer) Want(t testing.TB, status int, parts ...string) string {
	t.Helper()
	if a.Err != nil || a.Status != status || !containsAll(a.Body, parts) {
		t.Fatalf("%v\nwant status %d and %q", a, status, parts)
	}
	return a.Body
}

// Failure is nil if the answer is a success.
func (a Answer) Failure() error {
	if a.Err == nil && a.Status >= 300 {
		return fmt.Errorf("%s: status %d: %s", a.call, a.Status, a.Body)
	}
	return a.Err
}

func (a Answer) String() string {
	if a.Err != nil {
		return fmt.Sprintf("%s: %v", a.call, a.Err)
	}
	return fmt.Sprintf("%s: status %d: %.2000s", a.call, a.Status, a.Body)
}

// Call is a Request that has to succeed. It decodes the answer into into, unless that is nil.
func (n *Node) Call(method, path string, body, into any) error {
	answer := n.Request(method, path, body)
	if err := answer.Failure(); err != nil || into == nil {
		return err
	}
	return json.Unmarshal([]byte(answer.Body), into)
}

// Get is a GET Request that has to succeed. It returns the body.
func (n *Node) Get(path string) ([]byte, error) {
	answer := n.Request(http.MethodGet, path, nil)
	if answer.Err == nil && answer.Status != http.StatusOK {
		answer.Err = fmt.Errorf("GET %s: status %d: %s", path, answer.Status, answer.Body)
	}
	return []byte(answer.Body), answer.Err
}

// Metric returns the value of a series, by its name with labels, from /metrics
// or /metrics/streams.
func (n *Node) Metric(path, series string) (float64, error) {
	text, err := n.Get(path)
	if err != nil {
		return 0, err
	}
	return MetricIn(string(text), series)
}

// MetricIn returns the value of a series in the text of a scrape.
func MetricIn(scrape, series string) (float64, error) {
	for line := range strings.Lines(scrape) {
		if value, ok := strings.CutPrefix(line, series+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, fmt.Errorf("the scrape has no series %s", series)
}
