package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/millrace/millrace/internal/usertext"
)

// This file decides whether a request is a dry run, once for all routes.
//
// A caller may put dry_run into the query or the body, and true in either place wins. A route that
// declares no preview refuses a dry run before its handler runs, so a new route is safe by default.
//
// Example: POST …/trim?dry_run=true reaches n1, and n2 leads the stream. n2 may run a release that
// reads dry_run only from the body. So n1 moves it there before it forwards the request.

const dryRunKey = "dry_run"

var errNoDryRun = errors.New("this call has no dry run, and has changed nothing")

// Unknown parameters are ignored, so a misspelt dry run would carry out its change. It is refused, unless it says false.
var (
	errDryRunSpelling = errors.New("a dry run needs exactly the name " + dryRunKey + ", and & between parameters")
	dryRunLikeKey     = regexp.MustCompile(`(?i)^[-? ]*dry[-_]?run *$`)
	objectWithDryRun  = regexp.MustCompile(`(?is)^\s*\{.*dry[-_]?run *"\s*:`)
)

// misspellsDryRun reports whether a query or a form asks for a dry run under another name, after a second "?", or inside accept.
func misspellsDryRun(query url.Values) bool {
	for key, values := range query {
		for _, value := range values {
			for i, part := range strings.Split(key+"="+value, "?") { // a second "?" was meant as "&"
				name, says, _ := strings.Cut(part, "=")
				exact := i == 0 && key == dryRunKey
				if !exact && dryRunLikeKey.MatchString(name) && !strings.EqualFold(says, "false") {
					return true
				}
			}
		}
	}
	return strings.Contains(strings.Join(query["accept"], ","), "dry")
}

// Previews returns a route whose handler changes nothing if Request.DryRun is set.
func (r Route) Previews() Route {
	r.traits |= previews
	return r
}

// PreviewsByBody returns a route whose handler changes nothing if its body has "dry_run": true.
func (r Route) PreviewsByBody() Route {
	r.traits |= previewsByBody
	return r
}

// A dryRunFlag collects every mention of dry_run in a request.
type dryRunFlag struct{ given, on bool }

func (f *dryRunFlag) add(value string) error {
	if value != "true" && value != "false" {
		return errors.New(dryRunKey + " must be true or false")
	}
	f.given = true
	f.on = f.on || value == "true"
	return nil
}

// UnmarshalJSON takes null for false, because generated clients send it for a field that is not set.
func (f *dryRunFlag) UnmarshalJSON(value []byte) error {
	if string(value) == "null" {
		return f.add("false")
	}
	return f.add(string(value))
}

// readDryRun sets r.DryRun, and leaves dry_run in the body only if the route reads it there.
func (r *Request) readDryRun(route *Route) error {
	if misspellsDryRun(r.URL.Query()) {
		return fmt.Errorf("%w: %w", ErrBadQuery, errDryRunSpelling)
	}
	flag := dryRunFlag{on: r.DryRun}
	for _, value := range r.URL.Query()[dryRunKey] {
		if err := flag.add(value); err != nil {
			return fmt.Errorf("%w: %w", ErrBadQuery, err)
		}
	}
	text, err := io.ReadAll(io.LimitReader(r.Body, BodyBytesMax+1))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadBody, err)
	}
	byBody := route.traits&previewsByBody != 0
	if len(text) <= BodyBytesMax {
		text, r.DryRun, err = moveDryRun(text, flag.on, byBody)
	} else if r.DryRun = flag.on; r.DryRun && byBody {
		err = fmt.Errorf("a body of more than %s must hold %s itself", usertext.SizeText(BodyBytesMax), dryRunKey)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrBadBody, err)
	case r.DryRun && route.traits&(previews|previewsByBody) == 0:
		return errNoDryRun
	}
	r.Request = r.WithContext(r.Context()) // a copy, because the HTTP server must keep the original body
	r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(text), r.Body))
	return nil
}

// moveDryRun reports whether the query or the body asks for a dry run. It returns the body without
// dry_run, or with "dry_run": true if it is a dry run and intoBody is set.
func moveDryRun(body []byte, inQuery, intoBody bool) (_ []byte, dryRun bool, _ error) {
	var fields map[string]json.RawMessage
	if err := usertext.DecodeJSON(body, &fields, false); err != nil {
		if needsField := inQuery && intoBody; needsField || mentionsDryRun(body) {
			return nil, false, err
		}
		return body, inQuery, nil
	}
	for key, value := range fields {
		off := string(value) == "false" || string(value) == "null"
		if !off && !strings.EqualFold(key, dryRunKey) && dryRunLikeKey.MatchString(key) {
			return nil, false, errDryRunSpelling
		}
	}
	var found struct {
		Flag dryRunFlag `json:"dry_run"`
	}
	if err := usertext.DecodeJSON(body, &found, false); err != nil {
		return nil, false, err
	}
	dryRun = inQuery || found.Flag.on
	if !dryRun && !found.Flag.given {
		return body, false, nil
	}
	moved := map[string]json.RawMessage{}
	maps.Copy(moved, fields)
	maps.DeleteFunc(moved, func(key string, _ json.RawMessage) bool { return strings.EqualFold(key, dryRunKey) })
	if dryRun && intoBody {
		moved[dryRunKey] = json.RawMessage("true")
	}
	body, err := json.Marshal(moved)
	return body, dryRun, err
}

// mentionsDryRun reports whether a body that is no JSON object seems to ask for a dry run, as
// curl -d dry_run=true does. A handler that reads no body would act on such a request.
func mentionsDryRun(body []byte) bool {
	var lenient struct {
		DryRun bool `json:"dry_run"`
	}
	_ = json.Unmarshal(body, &lenient) // it takes JSON that is not UTF-8, and the name in any spelling
	switch {
	case lenient.DryRun:
		return true
	case bytes.IndexByte(body, 0) >= 0:
		// Chunks of a backup may hold any text, but don't begin as an object does. JSON in UTF-16 does.
		return objectWithDryRun.Match(bytes.ToValidUTF8(bytes.ReplaceAll(body, []byte{0}, nil), nil))
	case bytes.HasPrefix(body, []byte("--")): // a form, whose file may hold any name
		return bytes.Contains(body, []byte(`name="`+dryRunKey+`"`))
	}
	form, _ := url.ParseQuery(string(body)) // it skips what is no parameter
	return bytes.Contains(body, []byte(dryRunKey)) || misspellsDryRun(form)
}

// Changes reports whether a route may change something.
func (r *Route) Changes() bool { return r.Method != http.MethodGet }
