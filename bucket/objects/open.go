package objects

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"strings"

	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Config holds the settings bucket.url, bucket.endpoint, bucket.region, bucket.ca, bucket.credentials and bucket.encryption.
type Config struct {
	URL         string
	Endpoint    string // "" is Amazon's, and "env" is EnvironmentEndpoint
	Region      string
	CA          string // a file of authorities
	Credentials string // "env" or "", "role", or a file
	Encryption  string // "", "AES256", "aws:kms" or "aws:kms:KEY"
}

// Location is a parsed URL.
type Location struct {
	// Bucket is empty for a folder.
	Bucket string
	// Path is the prefix without slashes around it, or the folder's absolute path.
	Path string
}

// prefixBytesMax keeps our keys within the 1,024 bytes that S3 allows.
const prefixBytesMax = 512

// IsURL reports whether a text is meant as the URL of a store, and not as a path.
func IsURL(text string) bool {
	return strings.HasPrefix(text, "s3://") || strings.HasPrefix(text, "file://")
}

// ParseURL reads s3://BUCKET/PREFIX or file:///PATH. Its errors don't quote the text, which may hold a secret.
func ParseURL(text string) (Location, error) {
	if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return Location{}, errors.New("the URL has a control character")
	}
	if folder, is := strings.CutPrefix(text, "file://"); is {
		if !path.IsAbs(folder) || path.Clean(folder) == "/" {
			return Location{}, errors.New("the URL of a folder has three slashes and an absolute path, as in file:///mnt/backups/prod")
		}
		return Location{Path: path.Clean(folder)}, nil
	}
	rest, is := strings.CutPrefix(text, "s3://")
	bucket, prefix, _ := strings.Cut(rest, "/")
	prefix = strings.TrimSuffix(prefix, "/")
	switch {
	case !is:
		return Location{}, errors.New("the URL must be s3://BUCKET/PREFIX or file:///PATH")
	case strings.ContainsAny(rest, "@?#") || strings.Contains(bucket, ":"):
		return Location{}, errors.New("the URL takes no credentials, port or query; the endpoint and the credentials have their own settings")
	case s3utils.CheckValidBucketName(bucket) != nil:
		return Location{}, errors.New("the bucket's name must have 3 to 63 letters, digits, dots and hyphens")
	case prefix != "" && (!fs.ValidPath(prefix) || prefix == "." || len(prefix) > prefixBytesMax):
		return Location{}, fmt.Errorf(`the prefix must be UTF-8 of at most %d bytes, without empty, "." or ".." parts`, prefixBytesMax)
	}
	return Location{bucket, prefix}, nil
}

// String returns the URL in the one form by which nodes compare it.
func (l Location) String() string {
	if l.Bucket == "" {
		return "file://" + l.Path
	}
	return "s3://" + path.Join(l.Bucket, l.Path)
}

// Client is an open store.
type Client struct {
	Store
	*Counts
	Location Location
	s3       *s3Store // nil for a folder
}

// Open checks the settings and reads the files that they name. It makes no request.
func Open(c Config) (*Client, error) {
	location, err := ParseURL(c.URL)
	if err != nil {
		return nil, fmt.Errorf("bucket.url: %w", err)
	}
	checked := new(Checked)
	client := &Client{Store: Retrying(checked), Counts: &checked.Counts, Location: location}
	if location.Bucket == "" {
		if c.Encryption != "" {
			return nil, errors.New("bucket.encryption needs an s3:// URL; for a folder, encrypt its file system")
		}
		checked.Store = newFolder(location.Path)
		return client, nil
	}
	if client.s3, err = openS3(c, location); err != nil {
		return nil, err
	}
	checked.Store = Within(client.s3, location.Path)
	client.Store = Proving(client.Store)
	return client, nil
}

// Close closes the idle connections.
func (c *Client) Close() {
	if c.s3 != nil {
		c.s3.transport.CloseIdleConnections()
	}
}

// EnvironmentEndpoint returns the endpoint that Amazon's tools would use in place of Amazon's own, or "".
func EnvironmentEndpoint(getenv func(string) string) string {
	return strings.TrimSpace(cmp.Or(getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL")))
}

func parseEncryption(text string) (encrypt.ServerSide, error) {
	switch key, named := strings.CutPrefix(text, "aws:kms:"); {
	case text == "":
		return nil, nil
	case text == "AES256":
		return encrypt.NewSSE(), nil
	case text == "aws:kms":
		return encrypt.NewSSEKMS("", nil)
	case named && key != "":
		return encrypt.NewSSEKMS(key, nil)
	}
	return nil, errors.New("bucket.encryption must be AES256, aws:kms, or aws:kms:KEY with the key's id, alias or ARN")
}

func parseEndpoint(text string) (host string, secure bool, _ error) {
	if text == "env" {
		text = EnvironmentEndpoint(getenv)
		if text == "" {
			return "", false, errors.New("bucket.endpoint is env, so set AWS_ENDPOINT_URL")
		}
	}
	if text == "" {
		return "s3.amazonaws.com", true, nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.TrimSuffix(text, "/") != u.Scheme+"://"+u.Host {
		return "", false, errors.New("bucket.endpoint must be https://HOST or http://HOST, with an optional port and nothing else")
	}
	return u.Host, u.Scheme == "https", nil
}
