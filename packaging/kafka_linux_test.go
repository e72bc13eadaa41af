package main

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// paid is the record that the guides write, as kcat prints it.
const paid = "customer-7:paid\n"

// needKcat returns the path of this machine's kcat.
func needKcat(t *testing.T) string {
	path, err := exec.LookPath("kcat")
	if err != nil {
		t.Skip("this test needs kcat")
	}
	return path
}

// kcatImage writes kcat.tar, an image with this machine's kcat and some more files, and returns its tag.
func (s *shell) kcatImage(files tree) string {
	t := s.t
	program := needKcat(t)
	files["usr/bin/kcat"] = file{data: []byte(read(t, program)), mode: 0o755}
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(call(t, "ldd", program), -1) {
		files[library[1:]] = file{data: []byte(read(t, library)), mode: 0o755}
	}
	archive, err := files.tarGz(time.Now())
	check(t, err)
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archive)), nil })
	check(t, err)
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: host.os, Architecture: host.arch, RootFS: v1.RootFS{Type: "layers"}})
	check(t, err)
	image, err = mutate.AppendLayers(image, layer)
	check(t, err)
	tag, err := name.NewTag("localhost/kcat:" + strings.ToLower(rand.Text()))
	check(t, err)
	check(t, tarball.WriteToFile(s.dir+"/kcat.tar", tag, image))
	return tag.String()
}

// kcatOnNetwork returns a shell function that runs kcat in a container, with the login of kcat.conf.
func (s *shell) kcatOnNetwork(network string) string {
	tag := s.kcatImage(tree{"kcat.conf": plain([]byte(s.run("cat kcat.conf")))})
	s.run("docker load --input kcat.tar")
	return fmt.Sprintf("kcat() { docker run --rm --interactive --network %s %s kcat \"$@\"; }\n", network, tag)
}

// wantPaid runs a script that must print the guides' record so many times.
func (s *shell) wantPaid(script string, times int) {
	s.t.Helper()
	if got := s.run(script); got != strings.Repeat(paid, times) {
		s.t.Fatalf("%s\nprints %q, want %d times %q", script, got, times, paid)
	}
}

// wantStrangersRefused checks that kcat gets no metadata from a port that is open.
func (s *shell) wantStrangersRefused() {
	s.t.Helper()
	if said, err := s.try("kcat -b localhost:9092 -L -m 2"); err == nil || !speaksKafka("127.0.0.1:9092") {
		s.t.Errorf("the port is closed, or serves a client without a login:\n%s", said)
	}
}

// withLogin returns the guide's commands that write and read a record as admin.
func withLogin(t *testing.T) string { return guide(t, "install.md", "cat > kcat.conf") }

func TestDocker_kafkaDevelopment(t *testing.T) {
	needKcat(t)
	s := dockerHost(t)
	s.run("docker load --input " + forHost(t, ".development.image.tar"))
	node := s.command(t.Context(), "exec >log 2>&1\n"+guide(t, "install.md", "dev --kafka"))
	check(t, node.Start())
	s.await("grep 'Server startup complete' log")
	// Only the guide's kcat lines: this host has no millrace command, and the first use creates the topic.
	s.wantPaid(documented(t, "kafka.md", `(?m)((?:^.*kcat -b .*\n)+)`), 1)
	s.run("docker stop $(docker ps --quiet)")
	check(t, node.Wait())
}

func TestDocker_kafkaServer(t *testing.T) {
	needKcat(t)
	s := dockerHost(t)
	start := guide(t, "install.md", "MILLRACE_KAFKA__ADDR")
	s.env = append(s.env, "ADMIN_PASSWORD=change-me")
	s.run(start)
	s.wantPaid(withLogin(t), 1)
	s.wantStrangersRefused()

	// The same volume, for a client in another container and for one on the host.
	s.run("docker stop millrace; docker rm millrace; docker network create shop")
	start, _, _ = strings.Cut(start, "docker exec millrace millrace super")
	s.run(strings.Replace(start, "--detach", "--detach --network shop", 1))
	s.wantPaid(s.kcatOnNetwork("shop")+strings.ReplaceAll(withLogin(t), "localhost", "millrace"), 2)
	s.wantPaid(withLogin(t), 3)
}

func TestDocker_kafkaCompose(t *testing.T) {
	needKcat(t)
	s := dockerHost(t)
	s.run(guide(t, "install.md", "docker compose up"))
	s.run(guide(t, "install.md", "compose.kafka.yaml"))
	const variables = ". ./.env\n"
	s.wantPaid(variables+withLogin(t), 1)
	s.wantStrangersRefused()
	contains(t, s.run("kcat -F kcat.conf -b localhost:9094 -L"), "3 brokers", " at localhost:9092", " at localhost:9093", " at localhost:9094")
	s.everyPartition("", "localhost:9092", "host")

	s.run("sed -i '/^COMPOSE_FILE/s/$/:compose.amqp.yaml/' .env; echo " + documented(t, "install.md", "`(ADVERTISED_HOST=.*?)`") + " >>.env; docker compose up --wait")
	if !speaksAMQP("127.0.0.1:5672") {
		t.Error("the two files don't combine")
	}
	kcat := s.kcatOnNetwork(s.run(variables + "printf %s ${COMPOSE_PROJECT_NAME}_default"))
	s.await(kcat + "kcat -F kcat.conf -b n1:9092 -L | grep -c ' at n[123]:909[234]' | grep -x 3")
	s.everyPartition(kcat, "n1:9092", "neighbour")
}

// everyPartition writes a word to each partition of orders, and so through each leader, and reads it back.
func (s *shell) everyPartition(prelude, broker, word string) {
	s.t.Helper()
	kcat := "kcat -F kcat.conf -t orders -b " + broker
	s.run(fmt.Sprintf("%sfor p in 0 1 2; do echo %s | %s -P -p $p; %[3]s -C -e -p $p | grep -x %[2]s; done", prelude, word, kcat))
}

func TestKubernetes_kafkaRoll(t *testing.T) {
	t.Parallel()
	kafkaRoll(t, false)
}

func TestKubernetes_kafkaRollBehindOneAddress(t *testing.T) {
	t.Parallel()
	kafkaRoll(t, true)
}

// kafkaRoll restarts all pods while kcat writes and reads from another namespace, with TLS and a password.
func kafkaRoll(t *testing.T, oneAddress bool) {
	needKcat(t)
	n := newNamespace(t)
	clients := newNamespace(t)
	own := n.run(`printf %s "$HELM_NAMESPACE"`)
	n.run("tar --strip-components 1 -xzf " + forHost(t, ".tar.gz"))
	enable := guide(t, kubernetesPage, "kafka.enabled=true")
	options := documented(t, kubernetesPage, `(?s)kcat -L (-b millrace\..*?)\n`+"```")
	brokers := "3 brokers"
	if oneAddress { // the Service's own name stands in for a load balancer's
		enable = strings.NewReplacer("millrace.$NAMESPACE", "millrace-external.$NAMESPACE", "*.millrace-nodes", "unused", "--set ",
			"--set external.enabled=true,external.shared=true,external.type=ClusterIP,external.host=millrace-external.$NAMESPACE.svc.cluster.local,").Replace(enable)
		options = strings.Replace(options, "millrace.", "millrace-external.", 1)
		brokers = "1 brokers"
	}
	n.installChart()
	n.run(`PATH=$PWD:$PATH NAMESPACE=` + own + "\n" + enable)
	n.awaitHealthy()

	clients.env = append(clients.env, "NAMESPACE="+own, "ADMIN_PASSWORD="+strings.TrimSpace(n.run("cat password")))
	image := clients.kcatImage(tree{"ca/ca.crt": plain([]byte(n.run("cat ca/ca.crt")))})
	clients.run("$TEST_KUBE_LOAD kcat.tar")
	// Without -E, kcat exits at errors that librdkafka only reports and then recovers from.
	kcat := "kcat -E " + options
	n.app = startCounter(n.shell, clients.shell,
		"--image "+image+" -- "+kcat+` -u -f '%s\nwritten at %T\n' -X auto.offset.reset=earliest -G counter numbers`,
		kcat+" -P -t numbers -K : -X enable.idempotence=true")
	contains(t, clients.run("kubectl exec app -- kcat -L "+options), brokers)
	said, _ := clients.try("ADMIN_PASSWORD=wrong; kubectl exec app -- kcat -L -m 15 " + options) // a node delays its refusal
	contains(t, said, "login was refused")

	const identities = "kubectl get pods" + allPods + " -o 'jsonpath={.items[*].metadata.uid}'"
	before := strings.Fields(n.run(identities))
	n.survive("the roll", "kubectl rollout restart statefulset millrace")
	for _, id := range before {
		if strings.Contains(n.run(identities), id) {
			t.Errorf("the pod %s has not been replaced", id)
		}
	}
	clients.run("kubectl get pod app -o 'jsonpath={.status.phase}' | grep -x Running")
	t.Logf("FIGURE %s: the slowest record took %.1f s from the producer to the consumer", t.Name(), slowest(t, clients.run("kubectl logs --timestamps app")).Seconds())
	n.app.finish()
}

// slowest returns the longest time between a record's timestamp and the line that shows it in the consumer's log.
func slowest(t *testing.T, log string) (longest time.Duration) {
	for _, line := range regexp.MustCompile(`(\S+) written at (\d+)\n`).FindAllStringSubmatch(log, -1) {
		shown, err := time.Parse(time.RFC3339Nano, line[1])
		check(t, err)
		written, err := strconv.ParseInt(line[2], 10, 64)
		check(t, err)
		longest = max(longest, shown.Sub(time.UnixMilli(written)))
	}
	return longest
}
