package objects

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/millrace/millrace/internal/wait"
)

// s3Store is a whole bucket. It uses only what all stores agree on: single uploads with Content-MD5.
type s3Store struct {
	core       minio.Core
	bucket     string
	transport  *transport
	keys       *renewingCredentials
	encryption encrypt.ServerSide // nil leaves it to the bucket

	prefix string // of the Client's keys; it is empty or ends with a slash
	// checked is the last upload of Check, and expiring the last other one that had an expiry.
	checked, expiring atomic.Pointer[Upload]
}

// idleConnectionsMax lets readers of history keep their connections.
const idleConnectionsMax = 64

func openS3(c Config, l Location) (*s3Store, error) {
	host, secure, err := parseEndpoint(c.Endpoint)
	if err != nil {
		return nil, err
	}
	encryption, err := parseEncryption(c.Encryption)
	if err != nil {
		return nil, err
	}
	transport := &transport{caFile: c.CA}
	if err := transport.load(); err != nil {
		return nil, err
	}
	region := cmp.Or(c.Region, getenv("AWS_REGION")) // without one, the library asks the store
	keys, err := openCredentials(c.Credentials, region)
	if err != nil {
		return nil, fmt.Errorf("bucket.credentials: %w", err)
	}
	client, err := minio.New(host, &minio.Options{Creds: credentials.New(keys), Secure: secure, Region: region, Transport: transport, MaxRetries: 1})
	if err != nil {
		return nil, fmt.Errorf("bucket.endpoint: %w", err)
	}
	client.SetS3EnableDualstack(strings.Contains(host, ".dualstack.")) // firewalls and VPC endpoints often pass only the plain hosts
	return &s3Store{
		core: minio.Core{Client: client}, bucket: l.Bucket, transport: transport, keys: keys, encryption: encryption,
		prefix: strings.TrimPrefix(l.Path+"/", "/"),
	}, nil
}

// explain turns the library's error into ours.
func explain(ctx context.Context, err error) error {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	foreign, _ := errors.AsType[*foreignAnswer](err)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case foreign != nil:
		return foreign
	case answer.Code == minio.NoSuchKey:
		return ErrNotFound
	case answer.Code == "InvalidObjectState":
		return ErrArchived
	case answer.Code != "":
		err = fmt.Errorf("the store answers %s: %.300q", answer.Code, answer.Message)
		if !isRetriableResponse(&answer) {
			return permanent{err}
		}
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return permanent{fmt.Errorf("%w; see bucket.ca", err)}
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the connection broke before the answer")
	}
	return err
}

// isRetriableResponse reports whether another attempt may get a better answer. S3 may send status 200 before a copy fails.
func isRetriableResponse(answer *minio.ErrorResponse) bool {
	switch answer.StatusCode {
	case http.StatusOK, http.StatusRequestTimeout, http.StatusConflict, http.StatusTooManyRequests:
		return true
	case http.StatusBadRequest:
		return slices.Contains([]string{"RequestTimeout", "IncompleteBody", "BadDigest", "ThrottlingException", "KMS.ThrottlingException"}, answer.Code)
	}
	return answer.StatusCode >= http.StatusInternalServerError
}

// sentBytes counts an upload's progress, which the library reports by reading as many bytes.
type sentBytes struct{ atomic.Uint64 }

func (s *sentBytes) Read(p []byte) (int, error) {
	s.Add(uint64(len(p)))
	return len(p), nil
}

// Put times out only without progress. That timeout grows with the object, because socket buffers and
// proxies may still hold much of it after the last write.
func (s *s3Store) Put(ctx context.Context, key string, data []byte) error {
	var sent sentBytes
	ctx, cancel := wait.WithIdleTimeout(ctx, timeoutFor(len(data)), errSilent, sent.Load)
	defer cancel()
	info, err := s.core.Client.PutObject(ctx, s.bucket, key, bytes.NewReader(data), int64(len(data)),
		minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: true, SendContentMd5: true, Progress: &sent, ServerSideEncryption: s.encryption})
	if err == nil {
		s.noteUpload(key, &info)
	}
	return explain(ctx, err)
}

func (s *s3Store) Delete(ctx context.Context, key string) error {
	ctx, cancel := withRequestTimeout(ctx, 0)
	defer cancel()
	if err := s.explainFor(ctx, key, s.core.RemoveObject(ctx, s.bucket, key, minio.RemoveObjectOptions{})); !errors.Is(err, ErrNotFound) {
		return err
	}
	return nil
}

func (s *s3Store) Copy(ctx context.Context, from, to string) error {
	ctx, cancel := withRequestTimeout(ctx, 0)
	defer cancel()
	_, err := s.core.Client.CopyObject(ctx, minio.CopyDestOptions{Bucket: s.bucket, Object: to, Encryption: s.encryption},
		minio.CopySrcOptions{Bucket: s.bucket, Object: from})
	return s.explainFor(ctx, from, err)
}

// watchdog ends a request that makes no progress. It does not count the time that the caller takes.
type watchdog struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func watch(ctx context.Context) *watchdog {
	w := new(watchdog)
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(silenceMax, func() { w.cancel(errSilent) })
	return w
}

func (w *watchdog) end() {
	w.timer.Stop()
	w.cancel(nil)
}

func (s *s3Store) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	var options minio.GetObjectOptions
	ranged := from > 0 || length != ToEnd
	if length != ToEnd {
		options.Set("Range", fmt.Sprintf("bytes=%d-%d", from, from+length-1))
	} else if ranged {
		options.Set("Range", fmt.Sprintf("bytes=%d-", from))
	}
	w := watch(ctx)
	body, info, header, err := s.core.GetObject(w.ctx, s.bucket, key, options)
	if err != nil {
		defer w.end()
		if s.endsBefore(w.ctx, key, from, err) {
			return http.NoBody, nil
		}
		return nil, s.explainFor(w.ctx, key, err)
	}
	w.timer.Stop()
	result := watchedBody{body, w}
	if _, whole, partial := strings.Cut(header.Get("Content-Range"), "/"); partial {
		info.Size, _ = strconv.ParseInt(whole, 10, 64) // no list agrees with an unknown size
	}
	if err := s.checkObject(ctx, key, &info); err != nil {
		return nil, errors.Join(err, result.Close())
	}
	if ranged && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", from)) {
		return nil, errors.Join(permanent{errors.New("the store does not send the range that was asked for")}, result.Close())
	}
	return result, nil
}

type watchedBody struct {
	body io.ReadCloser
	*watchdog
}

func (b watchedBody) Read(p []byte) (int, error) {
	b.timer.Reset(silenceMax)
	n, err := b.body.Read(p)
	b.timer.Stop()
	if err != nil && err != io.EOF && b.ctx.Err() != nil {
		return n, context.Cause(b.ctx)
	}
	return n, err
}

func (b watchedBody) Close() error {
	defer b.end()
	return b.body.Close()
}

func (s *s3Store) List(ctx context.Context, prefix, after string, limit int) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		w := watch(ctx)
		n := 0
		defer w.end()
		options := minio.ListObjectsOptions{Prefix: prefix, StartAfter: after, Recursive: true, MaxKeys: min(limit, pageKeys), FetchOwner: new(false)}
		for o := range s.core.ListObjectsIter(w.ctx, s.bucket, options) {
			w.timer.Stop()
			if o.Err != nil {
				yield(Object{}, explain(w.ctx, o.Err))
				return
			}
			// Consoles and some stores keep an empty object for each folder.
			if folder := strings.HasSuffix(o.Key, "/") && o.Size == 0; !folder {
				n++
				if !yield(Object{Key: o.Key, Size: o.Size}, nil) || n == limit {
					return
				}
			}
			w.timer.Reset(silenceMax)
		}
		if w.ctx.Err() != nil { // the library then ends the list as if it were complete
			yield(Object{}, context.Cause(w.ctx))
		}
	}
}
