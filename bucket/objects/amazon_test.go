package objects_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
)

// onlyMock clears Amazon's variables, and points every service for credentials at a mock.
func onlyMock(t *testing.T, url string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", url)
	t.Setenv("AWS_ENDPOINT_URL_STS", url)
}

func TestS3_endpointFromTheEnvironment(t *testing.T) {
	server := objectstest.NewServer(t)
	onlyMock(t, server.Config.Endpoint)
	config := server.Config
	config.Endpoint = "env"
	if _, err := objects.Open(config); err == nil || !strings.Contains(err.Error(), "AWS_ENDPOINT_URL") {
		t.Errorf("without the variable: %v", err)
	}
	t.Setenv("AWS_ENDPOINT_URL", server.Config.Endpoint+"\n")
	must(t, objects.Check(t.Context(), objectstest.Open(t, config)))

	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a request was redirected") }))
	defer other.Close()
	t.Setenv("AWS_ENDPOINT_URL", other.URL)
	must(t, objects.Check(t.Context(), objectstest.Open(t, server.Config)))
	t.Setenv("AWS_ENDPOINT_URL_S3", server.Config.Endpoint)
	must(t, objects.Check(t.Context(), objectstest.Open(t, config)))
}

// A bucket's policy may refuse every upload and copy that does not ask for encryption.
func TestS3_encryption(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	config := server.Config
	for setting, want := range map[string]string{"": " ", "AES256": "AES256 ", "aws:kms": "aws:kms ", "aws:kms:arn:aws:kms:key/1": "aws:kms arn:aws:kms:key/1"} {
		server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			const header = "X-Amz-Server-Side-Encryption"
			if got := r.Header.Get(header) + " " + r.Header.Get(header+"-Aws-Kms-Key-Id"); r.Method == http.MethodPut && got != want {
				t.Errorf("%q sends %q", setting, got)
			}
			store.ServeHTTP(w, r)
		})
		config.Encryption = setting
		must(t, objects.Check(t.Context(), objectstest.Open(t, config)))
	}
	for _, row := range [][2]string{{config.URL, "yes"}, {config.URL, "aws:kms:"}, {"file://" + t.TempDir(), "AES256"}} {
		config.URL = row[0]
		config.Encryption = row[1]
		if _, err := objects.Open(config); err == nil || !strings.Contains(err.Error(), "bucket.encryption") {
			t.Errorf("%q: %v", row, err)
		}
	}
}

// With only the rights on objects, the rules can't be read. Uploads still reveal them.
func TestS3_hiddenLifecycleRule(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	var date atomic.Pointer[time.Time]
	date.Store(new(time.Now().Add(30*24*time.Hour + time.Hour)))
	server.Intercept(objectstest.Expiring(func(*http.Request) time.Time { return *date.Load() }))
	s := objectstest.Open(t, server.Config)
	must(t, objects.Check(t.Context(), s))
	got := fmt.Sprint(s.Warnings(t.Context()))
	for _, want := range []string{`"tidy" deletes objects after 30 days`, "s3:GetLifecycleConfiguration", "s3:GetBucketVersioning"} {
		if !strings.Contains(got, want) {
			t.Errorf("%s lacks %q", got, want)
		}
	}
	date.Store(new(time.Time))
	if err := objects.Check(t.Context(), s); err != nil || strings.Contains(fmt.Sprint(s.Warnings(t.Context())), "tidy") {
		t.Errorf("the removed rule is still reported: %v", err)
	}
}
