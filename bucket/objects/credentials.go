package objects

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/millrace/millrace/internal/usertext"
)

const (
	// fileLife is how soon a node notices new credentials in their file.
	fileLife = 10 * time.Second
	// fileBytesMax is far more than many profiles with session tokens need.
	fileBytesMax = 1 << 20
	// roleTimeout bounds a request to a metadata service.
	roleTimeout = 10 * time.Second
	// renewalPause follows a failed renewal, so that not every request waits for another one.
	renewalPause = 10 * time.Second

	defaultProfile = "default"
)

// getenv drops the newline that a variable often has if it comes from a file.
func getenv(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// openCredentials returns the credentials of the named source. It never falls back on another source, or on
// anonymous access.
func openCredentials(source, region string) (*renewingCredentials, error) {
	profile := getenv("AWS_PROFILE")
	// The variable may be meant for other programs, so a file that the settings name need not have that profile.
	file := &credentialsFile{path: source, profiles: slices.Compact([]string{cmp.Or(profile, defaultProfile), defaultProfile})}
	switch source {
	case "", "env":
		v := credentials.Value{
			AccessKeyID: getenv("AWS_ACCESS_KEY_ID"), SecretAccessKey: getenv("AWS_SECRET_ACCESS_KEY"), SessionToken: getenv("AWS_SESSION_TOKEN"),
			SignerType: credentials.SignatureV4,
		}
		if v.AccessKeyID != "" && v.SecretAccessKey != "" {
			return &renewingCredentials{source: &credentials.Static{Value: v}}, nil
		}
		if profile == "" {
			return nil, errors.New("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or name a file, or say role")
		}
		home, _ := os.UserHomeDir() // without one, the error names the file
		file.path = cmp.Or(getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(cmp.Or(home, "/"), ".aws", "credentials"))
		file.profiles = []string{profile}
	case "role":
		return &renewingCredentials{source: roleCredentials(region)}, nil
	}
	keys := &renewingCredentials{source: file}
	_, err := keys.Retrieve()
	return keys, err
}

// renewingCredentials keeps the last keys of a source whose renewal fails, until they expire. The library calls its
// methods under one lock.
type renewingCredentials struct {
	source  credentials.Provider
	last    credentials.Value
	retryAt time.Time
	failure atomic.Pointer[error] // of the last renewal, or nil
}

func (r *renewingCredentials) valid() bool {
	expired := !r.last.Expiration.IsZero() && time.Now().After(r.last.Expiration)
	return r.last.AccessKeyID != "" && !expired
}

func (r *renewingCredentials) IsExpired() bool {
	pausing := r.valid() && time.Now().Before(r.retryAt)
	return r.source.IsExpired() && !pausing
}

func (r *renewingCredentials) Retrieve() (credentials.Value, error) {
	return r.RetrieveWithCredContext(nil)
}

func (r *renewingCredentials) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	v, err := r.source.RetrieveWithCredContext(c)
	switch {
	case err == nil:
		r.last = v
		r.failure.Store(nil)
	case r.valid():
		r.retryAt = time.Now().Add(renewalPause)
		r.failure.Store(&err)
	default:
		return v, err
	}
	return r.last, nil
}

// roleCredentials asks the service that the environment names, as Amazon's tools do: that of EKS, of ECS, or else of EC2.
func roleCredentials(region string) credentials.Provider {
	transport := &http.Transport{DisableKeepAlives: true}
	transport.Proxy = func(r *http.Request) (*url.URL, error) {
		if r.URL.Scheme == "http" { // a proxy would get its own host's role
			return nil, nil
		}
		return http.ProxyFromEnvironment(r)
	}
	role := &credentials.IAM{Region: region, Client: &http.Client{Transport: transport, Timeout: roleTimeout}}
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		role.Endpoint = os.Getenv("AWS_ENDPOINT_URL_STS")
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") == "" && os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") == "":
		role.Endpoint = os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT")
	}
	return role
}

// credentialsFile reads keys from a file. The library's reader would also run programs that the file names.
type credentialsFile struct {
	path     string
	profiles []string // the first one that has keys counts
	read     time.Time
}

func (f *credentialsFile) IsExpired() bool { return time.Since(f.read) > fileLife }

func (f *credentialsFile) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return f.Retrieve()
}

func (f *credentialsFile) Retrieve() (credentials.Value, error) {
	text, err := usertext.Read(f.path, fileBytesMax)
	if err != nil {
		return credentials.Value{}, err
	}
	for _, profile := range f.profiles {
		if value, ok := parseCredentials(string(text), profile); ok {
			f.read = time.Now()
			return value, nil
		}
	}
	return credentials.Value{}, fmt.Errorf("%s needs the lines aws_access_key_id = … and aws_secret_access_key = … in [%s]", f.path, strings.Join(f.profiles, "] or ["))
}

// assignment matches a name, and a value in quotes or up to a comment.
var assignment = regexp.MustCompile(`^(\w+)\s*[=:]\s*("[^"]*"|'[^']*'|.*?)(?:\s+[#;].*)?$`)

// parseCredentials reads a profile of Amazon's credentials file. Lines outside any profile, as in a file of
// environment variables, belong to the default one.
func parseCredentials(text, profile string) (_ credentials.Value, ok bool) {
	v := credentials.Value{SignerType: credentials.SignatureV4}
	section := defaultProfile
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line), "export "))
		if header, is := strings.CutPrefix(line, "["); is {
			header, _, _ = strings.Cut(header, "]")
			section = strings.TrimPrefix(strings.TrimSpace(header), "profile ")
		}
		match := assignment.FindStringSubmatch(line)
		if section != profile || match == nil {
			continue
		}
		value := strings.Trim(match[2], " \t\"'")
		switch strings.ToLower(match[1]) {
		case "aws_access_key_id":
			v.AccessKeyID = value
		case "aws_secret_access_key":
			v.SecretAccessKey = value
		case "aws_session_token":
			v.SessionToken = value
		}
	}
	return v, v.AccessKeyID != "" && v.SecretAccessKey != ""
}
