package mirror

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"time"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
)

// request is an idempotent HTTP call to a source. It has no total deadline, because a slow link may need any time
// for it. It fails after sourceTimeout of silence.
type request struct {
	method, path string
	contentType  string
	body         []byte
	// hedgeAfter and spares are those of a race among the source's nodes.
	hedgeAfter time.Duration
	spares     int
	// detour starts the race after the node that last left a stream unanswered. Other requests follow only after a
	// full answer, because a stream that no node can serve would lead them to dead nodes.
	detour bool
}

// promptGet is a request that the source answers at once. The spare tries outlast an election there.
func promptGet(path string) request {
	return request{method: http.MethodGet, path: path, hedgeAfter: hedgeAfter, spares: 3}
}

// statusError is an HTTP status other than 200.
type statusError int

func (e statusError) Error() string { return strconv.Itoa(int(e)) }

const (
	errNotFound  = statusError(http.StatusNotFound)
	errNoContent = statusError(http.StatusNoContent)
	// failureBytesMax bounds what is read of an answer with such a status.
	failureBytesMax = 64 << 10
)

var errSilent = fmt.Errorf("it has sent nothing for %v", sourceTimeout)

func (s *source) get(ctx context.Context, path string) ([]byte, error) {
	if err := s.calls.Acquire(ctx, 1); err != nil {
		return nil, sourceFailed(err)
	}
	defer s.calls.Release(1)
	return s.readAll(ctx, promptGet(path))
}

func (s *source) readAll(ctx context.Context, q request) (body []byte, err error) {
	err = s.do(ctx, q, readInto(&body))
	return body, err
}

func readInto(body *[]byte) func(*http.Response) error {
	return func(res *http.Response) (err error) {
		*body, err = io.ReadAll(http.MaxBytesReader(nil, res.Body, definitions.BytesMax))
		return err
	}
}

// do asks one node of the source after the other, until one begins to answer. It calls read at most once.
// read returns errLate if another node may give a fuller answer.
func (s *source) do(ctx context.Context, q request, read func(*http.Response) error) error {
	first := s.current.Load()
	if q.detour {
		first = s.detour.Load()
	}
	_, err := race[any]{tries: len(s.HTTP), spares: q.spares, timeout: q.hedgeAfter, try: func(ctx context.Context, n int, win func() bool) (any, error) {
		at := (first + int64(n)) % int64(len(s.HTTP))
		err := s.call(ctx, s.HTTP[at], q, func(res *http.Response) error {
			if !win() {
				return context.Canceled
			}
			if !q.detour {
				s.current.CompareAndSwap(first, at)
			}
			return read(res)
		})
		switch {
		case errors.Is(err, errLate):
			s.detour.Store(at + 1)
		case err == nil && q.detour:
			s.current.Store(at)
		case isFinal(err) && win():
			s.current.Store(at)
		}
		return nil, err
	}}.run(ctx)
	if err != nil {
		return sourceFailed(err)
	}
	return nil
}

// isFinal reports whether the source's other nodes would answer with the same status.
func isFinal(err error) bool { return errors.Is(err, errNotFound) || errors.Is(err, errNoContent) }

// call makes one request to one node, and passes an answer with the status 200 to read. If another node may do
// better, it closes the connection, because a load balancer would lead it to the same node for ever.
func (s *source) call(ctx context.Context, base string, q request, read func(*http.Response) error) error {
	var conn net.Conn
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { conn = got.Conn }}
	err := s.roundTrip(httptrace.WithClientTrace(ctx, trace), base, q, read)
	if status, _ := errors.AsType[statusError](err); status >= http.StatusInternalServerError || errors.Is(err, errLate) {
		_ = conn.Close()
	}
	return err
}

func (s *source) roundTrip(ctx context.Context, base string, q request, read func(*http.Response) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	req, err := http.NewRequestWithContext(ctx, q.method, base+q.path, bytes.NewReader(q.body))
	if err != nil {
		return err
	}
	req.SetBasicAuth(s.User, s.Password)
	req.Header["Idempotency-Key"] = nil // net/http then repeats a POST whose connection another call has just closed
	if q.contentType != "" {
		req.Header.Set("Content-Type", q.contentType)
	}
	silence := time.AfterFunc(sourceTimeout, func() { cancel(errSilent) })
	defer silence.Stop()
	sent := time.Now()
	res, err := s.http.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("%s: %w", base, failed.Err)
	} else if err != nil {
		return err
	}
	defer res.Body.Close()
	res.Body = watchedBody{res.Body, silence}
	if res.StatusCode != http.StatusOK {
		var failure struct{ Message, Reason string } // Millrace's and RabbitMQ's
		text, _ := io.ReadAll(io.LimitReader(res.Body, failureBytesMax))
		_ = json.Unmarshal(text, &failure) // the status is enough
		return fmt.Errorf("%s answers %w %s %.200q", base, statusError(res.StatusCode), http.StatusText(res.StatusCode), failure.Message+failure.Reason)
	}
	s.inventory.announce(res.Header.Get(backup.NewestStreamHeader), sent)
	if err := read(res); err != nil {
		return fmt.Errorf("%s: %w", base, cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// watchedBody runs the timer only while a read waits, so a slow disk here is no silence of the source.
type watchedBody struct {
	io.ReadCloser
	silence *time.Timer
}

func (b watchedBody) Read(p []byte) (int, error) {
	b.silence.Reset(sourceTimeout)
	defer b.silence.Stop()
	return b.ReadCloser.Read(p)
}
