package main

import (
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// container unpacks the released image as a machine's root folder, and applies its settings.
// The image must have the given tag, unless that is empty.
func container(t *testing.T, hostname, tag string) (*machine, v1.Config) {
	m := newMachine(t, hostname)
	var wanted *name.Tag
	if tag != "" {
		parsed, err := name.NewTag(tag)
		check(t, err)
		wanted = &parsed
	}
	extension := ".image.tar"
	if strings.HasSuffix(tag, "-development") {
		extension = ".development" + extension
	}
	image, err := tarball.ImageFromPath(forHost(t, extension), wanted)
	check(t, err)
	unpack := exec.Command("tar", "-x", "--numeric-owner", "-C", m.root)
	unpack.Stdin = mutate.Extract(image)
	succeed(t, unpack)
	file, err := image.ConfigFile()
	check(t, err)
	config := file.Config
	m.uid, m.gid, _ = strings.Cut(config.User, ":")
	m.env = slices.Clone(config.Env)
	m.server = slices.Concat(config.Entrypoint, config.Cmd)
	return m, config
}

func TestImage(t *testing.T) {
	t.Parallel()
	m, config := container(t, "single", "")
	introduce([]*machine{m}, "")
	if config.User != "10001:10001" || config.StopSignal != "SIGTERM" || len(config.ExposedPorts) != 10 {
		t.Errorf("the image's settings are %+v", config)
	}
	contains(t, m.run("millrace", "version"), "millrace "+config.Labels["org.opencontainers.image.version"]+"\n")
	health := config.Healthcheck.Test[1:]
	if m.command(health...).Run() == nil {
		t.Error("the health check passes without a node")
	}
	m.start()
	m.await(health...)
	if speaksAMQP(m.ip+":5672") || speaksKafka(m.ip+":9092") {
		t.Error("the image opens the AMQP or Kafka port by itself")
	}
	m.createOrders()
	m.publish("kept")
	contains(t, m.log(), "streams 0.0.0.0:5552 · console http://0.0.0.0:7080")
	stop(m)
	m.start()
	m.await(health...)
	contains(t, m.consume(), "kept")
}

// The development tag lets guest in from outside. Its data does not, under the other tag.
func TestImage_development(t *testing.T) {
	t.Parallel()
	other, server := container(t, "other", "")
	m, config := container(t, "0123456789ab", "localhost/millrace:"+server.Labels["org.opencontainers.image.version"]+"-development")
	introduce([]*machine{m}, "")
	m.start()
	eventually(t, "Testcontainers' words", func() bool { return strings.Contains(m.log(), "Server startup complete") })
	other.run("millrace", "stream", "create", "orders", "--addr", m.ip)
	other.run("millrace", "consume", "orders", "--addr", m.ip)
	if _, exposed := config.ExposedPorts["15672/tcp"]; !exposed || !speaksAMQP(m.ip+":5672") {
		t.Errorf("a port is missing: %+v", config)
	}
	if speaksKafka(m.ip + ":9092") {
		t.Error("the image opens the Kafka port by itself")
	}
	stop(m)
	m.env = other.env
	m.server = other.server
	m.start()
	m.await("millrace", "check", "stream", "orders")
	said, _ := other.command("millrace", "stream", "list", "--addr", m.ip).CombinedOutput()
	contains(t, string(said), "loopback")
}

// speaksAMQP reports whether a server answers the protocol's header with a method frame.
func speaksAMQP(address string) bool {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	frameType := make([]byte, 1)
	if _, err = conn.Write([]byte("AMQP\x00\x00\x09\x01")); err == nil {
		_, err = conn.Read(frameType)
	}
	return err == nil && frameType[0] == 1
}

// askKafka sends a request in version 0 without a login. It returns the answer, or "" if none comes.
func askKafka(address string, call byte, body string) string {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return ""
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(waitTimeout))
	const headerBytes = 10 // the call, its version, a correlation id and an empty client id
	request := make([]byte, 4+headerBytes)
	binary.BigEndian.PutUint32(request, uint32(headerBytes+len(body)))
	request[5] = call
	var size uint32
	if _, err := conn.Write(append(request, body...)); err != nil || binary.Read(conn, binary.BigEndian, &size) != nil {
		return ""
	}
	answer, _ := io.ReadAll(io.LimitReader(conn, int64(size)))
	return string(answer)
}

func speaksKafka(address string) bool {
	const apiVersions = 18
	return askKafka(address, apiVersions, "") != ""
}

// Only the development image serves a Kafka client that comes from outside without a login. The test is no gateway of
// the container, so it is sent to the container's own address, as another container is.
func TestImage_devWithKafka(t *testing.T) {
	t.Parallel()
	const metadata, topics, port9092 = 3, "\x00\x00\x00\x01\x00\x06orders", "\x00\x00\x23\x84"
	for suffix, served := range map[string]bool{"-development": true, "": false} {
		m, config := container(t, "0123456789ab", "localhost/millrace:"+versionOf(t)+suffix)
		introduce([]*machine{m}, "")
		m.server = append(config.Entrypoint, "dev", "--kafka")
		m.start()
		eventually(t, "the ready line", func() bool { return strings.Contains(m.log(), "millrace is ready") })
		if !speaksKafka(m.ip + ":9092") {
			t.Fatalf("the image %q does not open the Kafka port to the outside", suffix)
		}
		if answer := askKafka(m.ip+":9092", metadata, topics); served {
			contains(t, answer, m.ip+port9092)
			m.await("millrace", "check", "stream", "orders-0")
		} else if answer != "" {
			t.Errorf("the regular image answers a stranger: %q", answer)
		}
		stop(m)
	}
}

// TestImage_oneCommand starts the containers of docs/install.md, and logs in from another machine.
func TestImage_oneCommand(t *testing.T) {
	t.Parallel()
	host, _ := container(t, "host", "")
	m, config := container(t, "single", "")
	introduce([]*machine{m}, "")
	m.write("/definitions.json", `{"queues": [{"name": "orders", "type": "stream"}]}`, 0o644)
	start := func(command string, variables ...string) {
		// Without an engine that forwards the host's port, clients need the machine's own address.
		m.env = slices.Concat(config.Env, variables, []string{"MILLRACE_DEFINITIONS__FILE=/definitions.json", "MILLRACE_ADVERTISED__HOST=" + m.ip})
		m.server = append(slices.Clone(config.Entrypoint), command)
		call(t, "find", m.root+"/var/lib/millrace", "-mindepth", "1", "-delete")
		m.start()
		eventually(t, "the ready line", func() bool { return strings.Contains(m.log(), "millrace is ready") })
	}
	publish := func(user, password string) *exec.Cmd {
		cmd := host.command("millrace", "publish", "orders", "--user", user, "--stream", m.ip+":5552")
		cmd.Env = append([]string{"MILLRACE_PASSWORD=" + password}, cmd.Env...)
		cmd.Stdin = strings.NewReader("hello\n")
		return cmd
	}
	for _, command := range []string{"server", "dev"} {
		start(command, documented(t, "install.md", `--env (\w+PASSWORD=)`)+appPassword, documented(t, "install.md", `--env (\w+AMQP__ADDR=:\d+)`))
		if !speaksAMQP(m.ip + ":5672") {
			t.Errorf("%s does not serve AMQP", command)
		}
		succeed(t, publish("admin", appPassword))
		contains(t, m.run("millrace", "consume", "orders"), "hello")
		stop(m)
		if strings.Contains(m.log(), "guest") || strings.Contains(m.log(), appPassword) {
			t.Errorf("%s speaks of guest or shows the password", command)
		}
	}
	start("dev")
	contains(t, m.log(), "not from a container's host")
	if said, err := publish("guest", "guest").CombinedOutput(); err == nil || !strings.Contains(string(said), "loopback") {
		t.Errorf("guest from another machine: %v\n%s", err, said)
	}
}

// An engine creates a missing folder of the host as root.
func TestImage_mountOfRoot(t *testing.T) {
	t.Parallel()
	m, _ := container(t, "single", "")
	call(t, "chown", "0:0", m.root+"/var/lib/millrace")
	for _, mode := range []string{"755", "700"} {
		call(t, "chmod", mode, m.root+"/var/lib/millrace")
		said, _ := m.command(m.server...).CombinedOutput()
		contains(t, string(said), "chown -R 10001 FOLDER")
	}
}

// TestImage_secretOfRoot mounts the cluster's secret as Kubernetes does.
func TestImage_secretOfRoot(t *testing.T) {
	t.Parallel()
	m, _ := container(t, "single", "")
	m.write("/settings", `cluster.secret_file = "/secret"`, 0o644)
	m.write("/secret", clusterSecret, 0o600)
	for _, c := range []struct {
		owner, mode string
		accepted    bool
	}{{"0", "440", true}, {"0", "444", false}, {"0", "660", false}, {m.uid, "440", false}} {
		call(t, "chown", c.owner+":"+m.gid, m.root+"/secret")
		call(t, "chmod", c.mode, m.root+"/secret")
		out, err := m.command("millrace", "config", "validate", "/settings").CombinedOutput()
		if (err == nil) != c.accepted || err != nil && !strings.Contains(string(out), "has permissions") {
			t.Errorf("%+v: %s", c, out)
		}
	}
}

// TestCompose reads the file with Docker Compose's own parser, and starts what it describes.
func TestCompose(t *testing.T) {
	t.Parallel()
	variables := types.Mapping{"CLUSTER_SECRET": clusterSecret, "ADMIN_PASSWORD": appPassword}
	files := types.ToConfigFiles([]string{released(t, "compose.yaml"), released(t, "compose.amqp.yaml"), released(t, "compose.kafka.yaml")})
	project, err := loader.LoadWithContext(t.Context(), types.ConfigDetails{ConfigFiles: files, Environment: variables})
	check(t, err)
	var machines []*machine
	var published []string
	for _, serviceName := range project.ServiceNames() {
		service := project.Services[serviceName]
		m, _ := container(t, service.Hostname, service.Image)
		for key, value := range service.Environment {
			m.env = append(m.env, key+"="+*value)
		}
		for _, secret := range service.Secrets {
			m.write(secret.Target, variables[project.Secrets[secret.Source].Environment], fs.FileMode(*secret.Mode))
			if secret.UID+secret.GID != "" {
				t.Fatalf("%s has an owner, with which Docker 20.10 starts no container", secret.Target)
			}
		}
		m.gid = service.GroupAdd[0] // a machine's commands have only one group
		machines = append(machines, m)
		published = append(published, fmt.Sprintf(`"localhost:%s"`, service.Ports[0].Published))
	}
	introduce(machines, "")
	for _, m := range machines {
		m.start()
	}
	restartLeader(t, machines)
	for i, name := range project.ServiceNames() {
		m := machines[i]
		ports := project.Services[name].Ports
		if len(ports) != 4 || !speaksAMQP(fmt.Sprint(m.ip, ":", ports[2].Target)) {
			t.Fatalf("%s does not serve AMQP at the third of %+v", name, ports)
		}
		eventually(t, "the Kafka port of "+name, func() bool { return speaksKafka(fmt.Sprint(m.ip, ":", ports[3].Target)) })
		said, _ := m.command("millrace", "status", "-o", "json").Output() // a warning changes only the exit code
		contains(t, string(said), `"kafka_advertised": "localhost:`+ports[3].Published+`"`)
	}
	if users := machines[0].run("millrace", "user", "list"); strings.Contains(users, "guest") {
		t.Errorf("guest exists beside the first administrator:\n%s", users)
	}
	contains(t, machines[2].run("millrace", "cluster", "members", "-o", "json"), published...)

	stop(machines...) // as `docker compose down` does
	for _, m := range machines {
		m.start()
	}
	for _, m := range machines {
		m.await("millrace", "check", "quorum")
	}
	contains(t, machines[2].consume(), "after")
}

// A cluster that has its users needs no ADMIN_PASSWORD in .env.
func TestCompose_withoutAnAdministrator(t *testing.T) {
	project, err := loader.LoadWithContext(t.Context(), types.ConfigDetails{
		ConfigFiles: []types.ConfigFile{{Filename: "compose.yaml"}}, Environment: types.Mapping{"CLUSTER_SECRET": clusterSecret},
	})
	check(t, err)
	n1 := project.Services["n1"]
	if file := *n1.Environment["MILLRACE_BOOTSTRAP__ADMIN_PASSWORD_FILE"]; file != "" ||
		slices.ContainsFunc(n1.Secrets, func(s types.ServiceSecretConfig) bool { return s.Source != "cluster" }) {
		t.Errorf("n1 needs the file %q and the secrets %+v", file, n1.Secrets)
	}
}
