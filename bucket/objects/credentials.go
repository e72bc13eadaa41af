package objects

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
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
)

// openCredentials never falls back on another source, or on anonymous access.
func openCredentials(source, region string) (*credentials.Credentials, error) {
	switch source {
	case "", "env":
		id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
		if id == "" || secret == "" {
			return nil, errors.New("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a file, or say role")
		}
		return credentials.NewStaticV4(id, secret, os.Getenv("AWS_SESSION_TOKEN")), nil
	case "role":
		return roleCredentials(region), nil
	}
	file := &credentialsFile{path: source}
	_, err := file.Retrieve()
	return credentials.New(file), err
}

// roleCredentials asks the service that the environment names, as Amazon's tools do: that of EKS, of ECS, or else of EC2.
func roleCredentials(region string) *credentials.Credentials {
	authorities, _ := usertext.Authorities("") // only a file can fail
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authorities}, DisableKeepAlives: true}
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
	return credentials.New(role)
}

// credentialsFile reads keys from a file. The library's reader would also run programs that the file names.
type credentialsFile struct {
	path string
	read time.Time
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
	value, ok := parseCredentials(string(text))
	if !ok {
		return value, fmt.Errorf("%s needs the lines aws_access_key_id = … and aws_secret_access_key = …, outside any profile or in [default]", f.path)
	}
	f.read = time.Now()
	return value, nil
}

// parseCredentials reads Amazon's credentials file, or a file of environment variables.
func parseCredentials(text string) (_ credentials.Value, ok bool) {
	v, other := credentials.Value{SignerType: credentials.SignatureV4}, false
	for line := range strings.Lines(text) {
		line = strings.TrimPrefix(strings.TrimSpace(line), "export ")
		if strings.HasPrefix(line, "[") {
			other = line != "[default]"
		}
		if other {
			continue
		}
		name, value, _ := strings.Cut(line, "=")
		value = strings.Trim(value, " \t\"'")
		switch strings.ToLower(strings.TrimSpace(name)) {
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
