package goclient

import (
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/integration/harness"
)

// The official client works from the host and from a second container, with nothing but RabbitMQ's variables.
func TestContainer_server(t *testing.T) {
	variables := []string{"RABBITMQ_DEFAULT_USER=app", "RABBITMQ_DEFAULT_PASS=unlisted", "RABBITMQ_DEFAULT_VHOST=shop", "RABBITMQ_ERLANG_COOKIE=unlisted"}
	c := harness.StartContainer(t, "server", "millrace is ready", variables...)
	for _, side := range []harness.Side{c.Host, c.Neighbour} {
		runOn(t, side, "streams", "app:unlisted", "shop")
	}
	if log := c.Log(); strings.Count(log, "RABBITMQ_") != 1 || !strings.Contains(log, "RABBITMQ_ERLANG_COOKIE") || strings.Contains(log, "unlisted") {
		t.Error("the log must name the ignored variable, and no value")
	}
	program, err := harness.Binary()
	harness.Must(t, err)
	list := c.Inside.Command(program, "user", "list", "-o", "name")
	list.Env = append(variables, "MILLRACE_IMAGE=server", "MILLRACE_PROFILE=none")
	if out, err := list.CombinedOutput(); string(out) != "app\n" {
		t.Errorf("a command in the container: %v: %s", err, out)
	}
}

// Only the development tag lets guest in from outside. It does so on all ports once it has printed Testcontainers' words.
func TestContainer_guest(t *testing.T) {
	c := harness.StartContainer(t, "server", "millrace is ready")
	runOn(t, c.Inside, "streams", "guest:guest", "")
	for _, side := range []harness.Side{c.Host, c.Neighbour} {
		runOn(t, side, "refused", "guest:guest", "")
	}
	c = harness.StartContainer(t, "development", "Server startup complete")
	for _, side := range []harness.Side{c.Host, c.Neighbour} {
		runOn(t, side, "streams|others", "guest:guest", "")
	}
}

// runOn runs some parts of TestContainer_client in a side's namespace.
func runOn(t *testing.T, side harness.Side, parts, login, vhost string) {
	t.Helper()
	child := side.Command(os.Args[0], "-test.v", "-test.timeout", hangs.String(), "-test.run", "^TestContainer_client$/("+parts+")")
	child.Env = append(os.Environ(), "CONTAINER_URL=//"+login+"@"+side.Address+"/"+vhost)
	if out, err := child.CombinedOutput(); err != nil || !strings.Contains(string(out), "PASS: TestContainer_client/") {
		t.Fatalf("%s at %s: %v\n%s", parts, side.Address, err, out)
	}
}

func TestContainer_client(t *testing.T) {
	node, err := url.Parse(os.Getenv("CONTAINER_URL"))
	if err != nil || node.Host == "" {
		t.Skip("the other tests of containers run this one")
	}
	at := "://" + node.User.String() + "@" + node.Host
	options := stream.NewEnvironmentOptions().SetUri("rabbitmq-stream" + at + ":5552" + node.Path)
	t.Run("refused", func(t *testing.T) {
		if _, err := stream.NewEnvironment(options); err == nil || !strings.Contains(strings.ToLower(err.Error()), "loopback") {
			t.Errorf("the login ends with %v", err)
		}
	})
	t.Run("streams", func(t *testing.T) {
		env, err := stream.NewEnvironment(options)
		harness.Must(t, err)
		name := "orders-" + node.Host
		declare(t, env, name)
		// This host could reach the container's own address, but one with Docker Desktop can't.
		if found, err := env.StreamMetaData(name); err != nil || found.Leader.Host != node.Host {
			t.Fatalf("the stream is at %v: %v", found, err)
		}
		publisher := publish(t, env, name, nil)
		publisher.frame(0, 1)
		publisher.await(1)
		delivered := make(chan delivery, 1)
		consume(t, env, name, stream.OffsetSpecification{}.First(), func(d delivery) { delivered <- d })
		await(t, delivered, "the message")
	})
	t.Run("others", func(t *testing.T) {
		_, err := amqp091.Dial("amqp" + at)
		harness.Must(t, err)
		new(harness.Node).Request("GET", "http"+at+":15672/api/overview", nil, harness.Through(&http.Transport{})).Want(t, 200)
	})
}
