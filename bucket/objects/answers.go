package objects

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
)

// This file tells S3's answers from those of a gateway in front of it. The library takes any XML or HTML page
// for an empty list or a finished copy, and any 404 for a missing object.
//
// Headers prove nothing, because compatible stores leave out Amazon's. So a document counts if it has the root
// element that the request calls for. An answer about an object that has no such document counts if a list agrees.

// foreignAnswer is an answer that does not look like S3's. The request is repeated.
type foreignAnswer struct {
	status      int
	contentType string
}

func (a *foreignAnswer) Error() string {
	return fmt.Sprintf("the answer is not S3's (status %d, content type %.50q); check bucket.endpoint and any gateway in front of the store", a.status, a.contentType)
}

// prologBytesMax bounds what may precede a document's root. S3 sends white space during a slow copy.
const prologBytesMax = 1 << 20

// checkAnswer returns a *foreignAnswer unless a response has the document that S3 would send. It leaves the
// whole body to be read.
func checkAnswer(request *http.Request, response *http.Response) error {
	foreign := &foreignAnswer{response.StatusCode, response.Header.Get("Content-Type")}
	if request.Method == http.MethodHead && response.StatusCode == http.StatusNotFound {
		return foreign // S3's own has no document either
	}
	fits := expectedRoot(request, response.StatusCode)
	if fits == nil {
		return nil
	}
	var read bytes.Buffer
	root, err := rootOf(io.TeeReader(io.LimitReader(response.Body, prologBytesMax), &read))
	if errors.Is(err, io.ErrUnexpectedEOF) || request.Context().Err() != nil {
		return errors.New("the connection broke before the answer")
	}
	if !fits(root) {
		return foreign
	}
	response.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&read, response.Body), response.Body}
	return nil
}

// expectedRoot returns a test for the name of the answer's root element, or nil if the answer needs no document.
// The tests are loose, because some stores name the root after the operation.
func expectedRoot(request *http.Request, status int) func(string) bool {
	query := request.URL.Query()
	switch {
	case request.Method == http.MethodHead:
		return nil
	case query.Has("location") && status == http.StatusForbidden: // the library then assumes the default region
		return nil
	case status >= http.StatusMultipleChoices:
		return containing("Error")
	case query.Has("list-type"):
		return containing("ListBucket", "ListObjects")
	case query.Has("location"): // stores differ most here, and a wrong region only makes requests fail
		return func(root string) bool { return root != "" && root != "Error" && !strings.EqualFold(root, "html") }
	case query.Has("versioning"):
		return containing("Versioning")
	case query.Has("lifecycle"):
		return containing("Lifecycle")
	case request.Header.Get("X-Amz-Copy-Source") != "":
		return containing("Copy", "Error")
	case request.Method == http.MethodDelete && status != http.StatusNoContent:
		return containing("Error")
	}
	return nil
}

// containing returns a test for whether a text contains one of some parts.
func containing(parts ...string) func(string) bool {
	return func(text string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
	}
}

// rootOf returns the name of a document's first element.
func rootOf(document io.Reader) (string, error) {
	for decoder := xml.NewDecoder(document); ; {
		token, err := decoder.RawToken()
		if err != nil {
			return "", err
		}
		if element, is := token.(xml.StartElement); is {
			return element.Name.Local, nil
		}
	}
}

// hasStatus reports whether err is a foreign answer with a status.
func hasStatus(err error, status int) bool {
	answer, is := errors.AsType[*foreignAnswer](err)
	return is && answer.status == status
}

// listedSize returns an object's size according to a list. Errors: ErrNotFound, and those of List.
func (s *s3Store) listedSize(ctx context.Context, key string) (int64, error) {
	for o, err := range s.List(ctx, key, "", 1) {
		if err != nil || o.Key == key {
			return o.Size, err
		}
	}
	return 0, ErrNotFound
}

// explainFor is explain for a request about one object. A gateway may replace the store's 404 with its own
// page, so that means ErrNotFound if a list agrees.
func (s *s3Store) explainFor(ctx context.Context, key string, err error) error {
	if hasStatus(err, http.StatusNotFound) {
		if _, unlisted := s.listedSize(ctx, key); errors.Is(unlisted, ErrNotFound) {
			return ErrNotFound
		}
	}
	return explain(ctx, err)
}

// endsBefore reports whether a download has failed because the object has no byte at a position.
func (s *s3Store) endsBefore(ctx context.Context, key string, position int64, err error) bool {
	if !hasStatus(err, http.StatusRequestedRangeNotSatisfiable) {
		return minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable
	}
	size, err := s.listedSize(ctx, key)
	return err == nil && size <= position
}

// checkObject returns an error if what came in place of an object may be a gateway's page. Our uploads have a
// binary content type. A tool that has copied them may have given them a page's, so then the listed size decides.
func (s *s3Store) checkObject(ctx context.Context, key string, info *minio.ObjectInfo) error {
	if !containing("text/", "xml", "json")(strings.ToLower(info.ContentType)) {
		return nil
	}
	if listed, err := s.listedSize(ctx, key); err != nil || listed != info.Size {
		return &foreignAnswer{http.StatusOK, info.ContentType}
	}
	return nil
}
