package main

import (
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"
)

// dockerHost returns a shell with the binary and the regular image. These tests delete all
// containers and volumes, so they run only on the engine of scripts/runtime.sh.
func dockerHost(t *testing.T) *shell {
	if os.Getenv("TEST_BOX") != "docker" || os.Getenv("DOCKER_HOST") != "unix://"+os.Getenv("BOX")+"/docker.sock" {
		t.Skip("make long STEP=docker runs this test")
	}
	s := newShell(t)
	s.finally("docker ps --all; docker ps --all --quiet | xargs -rn 1 docker logs --tail 30",
		"docker ps --all --quiet | xargs -r docker rm --force; docker system prune --force --all --volumes")
	s.run("tar --strip-components 1 -xzf " + forHost(t, ".tar.gz"))
	s.run("docker load --input " + forHost(t, ".image.tar"))
	return s
}

const (
	fillOrders  = "./millrace stream create orders; seq 1000 | ./millrace publish orders"
	checkOrders = "./millrace consume orders | cmp - <(seq 1000)"
)

func TestDocker_server(t *testing.T) {
	s := dockerHost(t)
	s.env = append(s.env, "MILLRACE_USER=admin", "MILLRACE_PASSWORD=change-me")
	start := guide(t, "install.md", "docker run --detach")
	s.run(start)
	s.run(fillOrders)
	s.await("docker inspect --format '{{.State.Health.Status}}' millrace | grep -x healthy")
	s.run("docker stop millrace; docker wait millrace | grep -x 0; docker rm millrace")
	s.run(start)
	s.run(checkOrders)
}

func TestDocker_development(t *testing.T) {
	s := dockerHost(t)
	node := s.command(t.Context(), "exec >log 2>&1\n"+guide(t, "install.md", "development.image.tar"))
	check(t, node.Start())
	s.await("grep 'Server startup complete' log")
	s.run(fillOrders)
	s.run(checkOrders)
	if !speaksAMQP("127.0.0.1:5672") {
		t.Error("the host can't reach the AMQP port")
	}
	s.run("docker stop $(docker ps --quiet)")
	check(t, node.Wait())
}

func TestDocker_mountOfRoot(t *testing.T) {
	s := dockerHost(t)
	said, _ := s.try(`docker run --name millrace --volume "$PWD/data:/var/lib/millrace" localhost/millrace:` + versionOf(t))
	contains(t, said, "chown -R 10001 FOLDER")
	s.run("chown -R 10001 data; docker start millrace")
	s.await("docker exec millrace millrace status")
}

func TestDocker_compose(t *testing.T) {
	s := dockerHost(t)
	s.run(guide(t, "install.md", "docker compose up"))
	s.env = append(s.env, "MILLRACE_USER=admin", "MILLRACE_PASSWORD="+s.run(`. ./.env; printf %s "$ADMIN_PASSWORD"`))
	s.run(fillOrders)
	s.run("./millrace check advertised")

	variables, _, _ := strings.Cut(guide(t, "install.md", "docker compose up"), "docker compose up")
	s.run("mkdir copy; cp compose.yaml copy; cd copy\n" + variables + "docker compose down --volumes")
	s.run(checkOrders)

	s.run("docker compose down; echo " + documented(t, "install.md", "`(COMPOSE_FILE=.*?)`") + " >>.env; docker compose up --wait")
	s.run(checkOrders)
	for port := 5672; port <= 5674; port++ {
		if !speaksAMQP(fmt.Sprint("127.0.0.1:", port)) {
			t.Errorf("port %d does not serve AMQP", port)
		}
	}

	s.run("echo " + documented(t, "install.md", "`(ADVERTISED_HOST=.*?)`") + " >>.env; docker compose up --wait")
	s.run(". ./.env; docker run --rm --network ${COMPOSE_PROJECT_NAME}_default --env MILLRACE_USER --env MILLRACE_PASSWORD localhost/millrace:" + versionOf(t) +
		" consume orders --stream n1:5552 | cmp - <(seq 1000)")
}

func TestDocker_push(t *testing.T) {
	s := dockerHost(t)
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	s.env = append(s.env, "REGISTRY="+server.Listener.Addr().String())
	push, _ := installSteps(t)
	s.run(push)
	s.run("docker image prune --all --force; docker run --rm $REGISTRY/millrace:" + versionOf(t) + " version")
}
