//go:build cases

package bucket

import (
	"bytes"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

// SeaweedFS checks signatures and Content-MD5, which the fake server does not.
func TestSaving_toSeaweedFS(t *testing.T) {
	if os.Getenv("WEED") == "" {
		t.Skip("make long STEP=bucket-seaweedfs runs this test")
	}
	plain, secure := startSeaweedFS(t)
	for way, config := range map[string]objects.Config{"plain": plain, "TLS": secure} {
		for name, test := range map[string]func(*testing.T, testStore){
			"saving":    func(t *testing.T, s testStore) { savesEverything(t, s.Config) },
			"history":   func(t *testing.T, s testStore) { servesHistory(t, s.Config, 1000) },
			"leaders":   func(t *testing.T, s testStore) { outlastsLeaders(t, s, 1) },
			"outage":    func(t *testing.T, s testStore) { outlastsTheBucket(t, behindSwitch(t, s.Config, 1<<40)) },
			"disasters": func(t *testing.T, s testStore) { restoresAfterDisasters(t, s.Config, 3) },
			"until":     func(t *testing.T, s testStore) { restoresAnEarlierTime(t, s.Config) },
			"verify":    verifiesSlowly,
			"take-over": takesOver,
			"copy":      copiesChangeNothing,
			"limits":    limitsHistory,
			"features":  otherFeaturesHaveHistory,
			"cat":       catPrintsAsConsume,
			"gateway":   func(t *testing.T, s testStore) { evictsOnlyWhatIsProven(t, s.Config) },
		} {
			own := config
			own.URL += "/" + name
			t.Run(way+"/"+name, func(t *testing.T) {
				t.Parallel()
				test(t, testStore{Config: own})
			})
		}
	}

	wrong, untrusted := plain, secure
	wrong.Credentials = rig.WriteFile(t, "wrong", "aws_access_key_id=tester\naws_secret_access_key=wrong")
	untrusted.CA = ""
	for want, config := range map[string]objects.Config{"SignatureDoesNotMatch": wrong, "see bucket.ca": untrusted} {
		if err := objects.Check(t.Context(), objectstest.Open(t, config)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}

	// A full part, and more keys than one list has.
	store, large := objectstest.Open(t, secure), bytes.Repeat([]byte("0123456789"), 900_000)
	harness.Must(t, store.Put(t.Context(), "many/large", large))
	for i := range 1100 {
		harness.Must(t, store.Put(t.Context(), fmt.Sprintf("many/%d/%04d", i%2, i), []byte("x")))
	}
	var size int64
	for o, err := range store.List(t.Context(), "many/", "many/0/0001", 0) {
		harness.Must(t, err)
		size += o.Size
	}
	if want := int64(len(large) + 1099); size != want {
		t.Errorf("the list has %d bytes, want %d", size, want)
	}
}

// verifiesSlowly takes several pages, each of which continues the store's list after a key.
func verifiesSlowly(t *testing.T, store testStore) {
	s := startSaver(t, store.Config)
	s.create("orders")
	s.fill("orders", 10)
	s.Node.AddArgs("--bucket-endpoint", behindSwitch(t, store.Config, 100<<10).Endpoint)
	s.Restart(func() { s.Node.Stop() })
	began := time.Now()
	s.run(0, "bucket verify orders --read", fmt.Sprintf("and read %d objects", len(s.keys(s.folderName()[1:]+"/cuts/"))+len(s.keys(s.folderName()[1:]+"/parts/"))))
	s.run(0, "bucket verify --read")
	if took := time.Since(began); took < 30*time.Second {
		t.Errorf("both runs have taken %v, which is too short for several pages", took)
	}
}

// startSeaweedFS runs a store on loopback, and returns the ways to two prefixes: without and with TLS.
func startSeaweedFS(t *testing.T) (plain, secure objects.Config) {
	dir, keys := t.TempDir(), harness.StartSecure(t)
	keys.Stop() // only its certificate for localhost is needed
	users := fmt.Sprintf(`{"identities":[{"name":"tester","credentials":[{"accessKey":"tester","secretKey":%q}],"actions":["Admin","Read","Write","List"]}]}`, objectstest.Secret)
	args := []string{
		"server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=" + dir, "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=64", "-volume.minFreeSpace=0",
		"-s3", "-s3.port.iceberg=0", "-s3.config=" + rig.WriteFile(t, "users.json", users), "-s3.cert.file=" + keys.File("tls.crt"), "-s3.key.file=" + keys.File("tls.key"),
		"-s3.localSocket=" + filepath.Join(dir, "s3"), "-filer.localSocket=" + filepath.Join(dir, "filer"),
	}
	addresses := map[string]string{}
	for _, flag := range strings.Fields("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port s3.port.grpc s3.port.https") {
		port := nettest.FreePort(t)
		args = append(args, fmt.Sprintf("-%s=%d", flag, port))
		addresses[flag] = fmt.Sprint("127.0.0.1:", port)
	}
	var log bytes.Buffer
	weed := exec.CommandContext(t.Context(), os.Getenv("WEED"), args...)
	weed.Dir = dir
	weed.Stderr = &log
	harness.Must(t, weed.Start())
	t.Cleanup(func() {
		_ = weed.Wait() // the end of the test has killed it
		if t.Failed() {
			t.Logf("log of SeaweedFS:\n%s", log.Bytes()[max(0, log.Len()-4000):])
		}
	})

	plain = objects.Config{
		URL: "s3://backups/plain", Endpoint: "http://" + addresses["s3.port"], Region: "us-east-1",
		Credentials: rig.WriteFile(t, "credentials", "aws_access_key_id=tester\naws_secret_access_key="+objectstest.Secret),
	}
	secure = objects.Config{URL: "s3://backups/over/tls", Endpoint: "https://" + addresses["s3.port.https"], CA: keys.File("ca.crt"), Credentials: plain.Credentials}
	admin, err := minio.New(addresses["s3.port"], &minio.Options{Creds: credentials.NewStaticV4("tester", objectstest.Secret, ""), Region: plain.Region, MaxRetries: 1})
	harness.Must(t, err)
	rig.Retry(t, 3*time.Minute, func() error { return admin.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}) })
	store := objectstest.Open(t, secure)
	rig.Retry(t, time.Minute, func() error { return objects.Check(t.Context(), store) })
	return plain, secure
}

// behindSwitch reaches a store through a relay on loopback, which a test can stop without disturbing the others.
func behindSwitch(t *testing.T, config objects.Config, bytesPerSecond int64) testStore {
	endpoint, err := url.Parse(config.Endpoint)
	harness.Must(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	target, stopped := endpoint.Host, new(atomic.Bool)
	carry := func(to, from net.Conn) {
		defer to.Close()
		for buffer := make([]byte, 32<<10); ; {
			n, err := from.Read(buffer)
			if err != nil || stopped.Load() {
				return
			}
			time.Sleep(time.Duration(n) * time.Second / time.Duration(bytesPerSecond))
			if _, err := to.Write(buffer[:n]); err != nil {
				return
			}
		}
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", target)
			if err != nil {
				client.Close()
				continue
			}
			go carry(server, client)
			go carry(client, server)
		}
	}()
	endpoint.Host = listener.Addr().String()
	config.Endpoint = endpoint.String()
	return testStore{Config: config, stopped: stopped}
}
