package objects_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(ctx context.Context, s objects.Store, key string, from, length int64) (string, error) {
	body, err := s.Get(ctx, key, from, length)
	if err != nil {
		return "", err
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	return string(data), err
}

func keys(ctx context.Context, s objects.Store, prefix, after string, limit int) (all []string, _ error) {
	for o, err := range s.List(ctx, prefix, after, limit) {
		if err != nil {
			return all, err
		}
		all = append(all, o.Key)
	}
	return all, nil
}

func TestStores(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]objects.Store{
		"S3":     objectstest.Open(t, objectstest.NewServer(t).Config),
		"folder": objectstest.Open(t, objects.Config{URL: "file://" + t.TempDir()}),
		"memory": new(objectstest.Memory),
	} {
		t.Run(name, func(t *testing.T) {
			ctx, large := t.Context(), strings.Repeat("0123456789", 60_000)
			must(t, objects.Check(ctx, s))
			all := []string{"a-1", "a/b/c", "a/c", "a0", "b/a"}
			for _, key := range slices.Backward(all) {
				must(t, s.Put(ctx, key, []byte(large)))
			}
			for _, row := range []struct {
				prefix, after string
				limit         int
				want          []string
			}{{"", "", 0, all}, {"a/", "", 0, all[1:3]}, {"a", "a/b/c", 0, all[2:4]}, {"", "a/b", 2, all[1:3]}, {"c/d/", "", 0, nil}, {"a/b/c", "", 0, all[1:2]}} {
				if got, err := keys(ctx, s, row.prefix, row.after, row.limit); err != nil || !slices.Equal(got, row.want) {
					t.Errorf("%+v: %q, %v", row, got, err)
				}
			}
			for _, row := range []struct {
				from, length int64
				want         string
			}{{0, objects.ToEnd, large}, {0, 1, "0"}, {3, 300_000, large[3:300_003]}, {599_998, 9, "89"}, {599_999, objects.ToEnd, "9"}, {600_000, 1, ""}} {
				if got, err := read(ctx, s, "a0", row.from, row.length); err != nil || got != row.want {
					t.Errorf("%d bytes from %d: %.20q, %v", row.length, row.from, got, err)
				}
			}
			must(t, s.Delete(ctx, "none/x"))
			if _, err := read(ctx, s, "none/x", 0, 1); !errors.Is(err, objects.ErrNotFound) || !errors.Is(s.Copy(ctx, "none/x", "y"), objects.ErrNotFound) {
				t.Errorf("a missing object: %v", err)
			}
		})
	}
}

// A store that is gone must not look like one that is empty.
func TestMissingStore(t *testing.T) {
	t.Parallel()
	other, folder := objectstest.NewServer(t).Config, filepath.Join(t.TempDir(), "unmounted")
	other.URL = "s3://other/prod"
	for _, config := range []objects.Config{other, {URL: "file://" + folder}} {
		s := objectstest.Open(t, config)
		_, errGet := read(t.Context(), s, "a/b", 0, 1)
		_, errList := keys(t.Context(), s, "a/", "", 0)
		for _, err := range []error{errGet, errList, s.Put(t.Context(), "a/b", nil), s.Delete(t.Context(), "a/b")} {
			if err == nil || errors.Is(err, objects.ErrNotFound) {
				t.Errorf("%s: %v", config.URL, err)
			}
		}
	}
	if _, err := os.Stat(folder); err == nil {
		t.Error("the folder was created")
	}
}

func TestFolder_staysInside(t *testing.T) {
	t.Parallel()
	s := objectstest.Open(t, objects.Config{URL: "file://" + t.TempDir()})
	for _, key := range []string{"", ".", "../x", "/x", "a//b", ".uploads/x"} {
		if s.Put(t.Context(), key, nil) == nil || s.Delete(t.Context(), key) == nil {
			t.Errorf("%q is taken as a key", key)
		}
	}
}

func TestS3_badAnswers(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	s := objectstest.Open(t, server.Config)
	for i := range 3 {
		must(t, s.Put(t.Context(), fmt.Sprint(i), []byte("0123456789")))
	}
	get := func(ctx context.Context) error { _, err := read(ctx, s, "0", 2, 5); return err }
	list := func(ctx context.Context) error { _, err := keys(ctx, s, "", "", 0); return err }
	edit := func(change func(*http.Request), body func(string) string) objectstest.Interceptor {
		return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			change(r)
			answer := httptest.NewRecorder()
			store.ServeHTTP(answer, r)
			for name, values := range answer.Header() {
				w.Header()[name] = values
			}
			w.WriteHeader(answer.Code)
			_, _ = io.WriteString(w, body(answer.Body.String()))
		}
	}
	same, asked := func(b string) string { return b }, func(*http.Request) {}
	for _, row := range []struct {
		want    string
		answer  objectstest.Interceptor
		request func(context.Context) error
	}{
		{"503", objectstest.Down, list},
		{"does not send the range", edit(func(r *http.Request) { r.Header.Del("Range") }, same), get},
		{"connection broke", edit(asked, func(string) string { return "" }), get},
		{"in their order", edit(asked, strings.NewReplacer("prod/0", "prod/9").Replace), list},
		{"list", edit(asked, func(b string) string { return b[:len(b)/2] }), list},
		{"InternalError", func(w http.ResponseWriter, r *http.Request, store http.Handler) { // S3 may send status 200 before a copy fails
			if r.Method == http.MethodPut {
				_, _ = io.WriteString(w, "<Error><Code>InternalError</Code></Error>")
				return
			}
			store.ServeHTTP(w, r)
		}, func(ctx context.Context) error { return s.Copy(ctx, "0", "x") }},
		{"canceled", nil, func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx)
			cancel()
			return list(ctx)
		}},
	} {
		server.Intercept(row.answer)
		err := row.request(t.Context())
		if err == nil || !strings.Contains(err.Error(), row.want) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, objects.ErrNotFound) || strings.Contains(err.Error(), objectstest.Secret) {
			t.Errorf("want %q, got %v", row.want, err)
		}
	}
}

func TestS3_warnings(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	server.Intercept(func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		if r.URL.Query().Has("versioning") {
			_, _ = io.WriteString(w, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
			return
		}
		rule := "<Rule><ID>%s</ID><Status>Enabled</Status><Filter><Prefix>%s</Prefix></Filter>%s</Rule>"
		fmt.Fprintf(w, "<LifecycleConfiguration>"+rule+rule+rule+"</LifecycleConfiguration>", "old", "", "<Expiration><Days>30</Days></Expiration>",
			"logs", "logs/", "<Expiration><Days>1</Days></Expiration>", "cold", "prod/x", "<Transition><Days>9</Days><StorageClass>GLACIER</StorageClass></Transition>")
	})
	got := objectstest.Open(t, server.Config).Warnings(t.Context())
	if len(got) != 3 || !strings.Contains(got[0], `"old" deletes`) || !strings.Contains(got[1], `"cold" moves`) || !strings.Contains(got[2], "versions") {
		t.Errorf("%q", got)
	}
}

// TestCredentials gives every metadata service a loopback address, so no request can leave the machine.
func TestCredentials(t *testing.T) {
	const profiles = "[prod]\naws_access_key_id=prod\naws_secret_access_key=s\n[default]\naws_access_key_id=plain\naws_secret_access_key=s"
	var asked atomic.Int32
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		switch r.URL.Path {
		case "/latest/api/token", "/latest/meta-data/iam/security-credentials/":
			fmt.Fprint(w, "ec2")
		case "/":
			fmt.Fprint(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>`+
				`<AccessKeyId>sts</AccessKeyId><SecretAccessKey>s</SecretAccessKey><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
		default:
			fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}`, filepath.Base(r.URL.Path))
		}
	}))
	defer service.Close()
	server, signer := objectstest.NewServer(t), new(atomic.Value)
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		signer.Store(r.Header.Get("Authorization"))
		store.ServeHTTP(w, r)
	})
	file := func(text string) string {
		name := filepath.Join(t.TempDir(), "file")
		must(t, os.WriteFile(name, []byte(text), 0o600))
		return name
	}
	for _, row := range []struct {
		source string
		env    []string
		want   string // the key that signs, or a part of the error
	}{
		{"env", []string{"AWS_ACCESS_KEY_ID", "own", "AWS_SECRET_ACCESS_KEY", "s"}, "Credential=own/"},
		{"env", nil, "set AWS_ACCESS_KEY_ID"},
		{file("[other]\naws_access_key_id=no\n[default]\naws_access_key_id = filed\r\naws_secret_access_key=s=\n[last]\naws_access_key_id=no"), nil, "Credential=filed/"},
		{file("export AWS_ACCESS_KEY_ID='shell'\nAWS_SECRET_ACCESS_KEY=s"), nil, "Credential=shell/"},
		{file("aws_secret_access_key=" + objectstest.Secret), nil, "needs the lines"},
		{"env", []string{"AWS_ACCESS_KEY_ID", "own\n", "AWS_SECRET_ACCESS_KEY", "s\n", "AWS_SESSION_TOKEN", "t\n"}, "Credential=own/"},
		{file("[ default ] # note\naws_access_key_id: colon ; note\naws_secret_access_key: s="), nil, "Credential=colon/"},
		{file(profiles), []string{"AWS_PROFILE", "prod"}, "Credential=prod/"},
		{file(profiles), []string{"AWS_PROFILE", "absent"}, "Credential=plain/"},
		{"env", []string{"AWS_PROFILE", "prod", "AWS_SHARED_CREDENTIALS_FILE", file(profiles)}, "Credential=prod/"},
		{"env", []string{"AWS_PROFILE", "absent", "AWS_SHARED_CREDENTIALS_FILE", file(profiles)}, "[absent]"},
		{"env", []string{"AWS_PROFILE", "prod", "AWS_ACCESS_KEY_ID", "own", "AWS_SECRET_ACCESS_KEY", "s"}, "Credential=own/"},
		{"role", nil, "Credential=ec2/"},
		{"role", []string{"AWS_CONTAINER_CREDENTIALS_FULL_URI", service.URL + "/ecs"}, "Credential=ecs/"},
		{"role", []string{"AWS_CONTAINER_CREDENTIALS_FULL_URI", service.URL + "/pod", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file("t")}, "Credential=pod/"},
		{"role", []string{"AWS_WEB_IDENTITY_TOKEN_FILE", file("t"), "AWS_ROLE_ARN", "arn"}, "Credential=sts/"},
	} {
		onlyMock(t, service.URL)
		for pair := range slices.Chunk(row.env, 2) {
			t.Setenv(pair[0], pair[1])
		}
		asked.Store(0)
		config := server.Config
		config.Credentials = row.source
		s, err := objects.Open(config)
		if asked.Load() > 0 {
			t.Errorf("%s: Open has made a request", row.source)
		}
		if err == nil {
			err = s.Put(t.Context(), "key", nil)
			s.Close()
		}
		got := fmt.Sprint(signer.Swap(""), err)
		if !strings.Contains(got, row.want) || strings.Contains(got, objectstest.Secret) || (asked.Load() > 0) != (row.source == "role") {
			t.Errorf("%s with %q: %s, after %d requests for a role", row.source, row.env, got, asked.Load())
		}
	}
}

func TestParseURL(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"s3://backups": "s3://backups", "s3://backups/a b/c/": "s3://backups/a b/c", "file:///mnt//x/": "file:///mnt/x",
		"": "must be", "/mnt/x": "must be", "https://host/b": "must be", "file://mnt/x": "three slashes", "file:///": "three slashes", "s3://b": "3 to 63",
		"s3://id:sec/ret@backups": "no credentials", "s3://host:9000/b": "no credentials", "s3://backups/a//b": "prefix", "s3://backups/../b": "prefix", "s3://backups/\n": "control",
	} {
		l, err := objects.ParseURL(text)
		if err == nil && l.String() != want || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sec/ret")) {
			t.Errorf("%q: %v, %v", text, l, err)
		}
	}
}

func FuzzParseURL(f *testing.F) {
	f.Add("file:///mnt/x")
	f.Fuzz(func(t *testing.T, text string) {
		if l, err := objects.ParseURL(text); err == nil {
			if again, err := objects.ParseURL(l.String()); err != nil || again != l {
				t.Errorf("%q is %v, and then %v: %v", text, l, again, err)
			}
		}
	})
}
