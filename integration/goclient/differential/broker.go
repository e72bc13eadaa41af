package differential

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// A Broker has the user guest, and three ports.
type Broker struct {
	AMQP, Stream string // host:port
	Management   string // a URL
}

// stepTimeMax ends a step that gets no answer. It is far beyond what a busy machine needs.
const stepTimeMax = time.Minute

// Prepare creates the tenant. Call it once, before the first program.
func (b Broker) Prepare(ctx context.Context) error {
	return b.administer(ctx, http.MethodPut, path("users", tenant), object{"password": tenant, "tags": "policymaker"})
}

func (b Broker) administer(ctx context.Context, method, path string, body object) error {
	if a, _ := b.call(ctx, owner, method, path, body); a.refused() {
		return fmt.Errorf("%s %s%s: %s", method, b.Management, path, a)
	}
	return nil
}

// A side is a program's virtual host on one broker.
type side struct {
	Broker
	vhost string
	marks int // how many messages were published for consumers
}

func (s *side) open(ctx context.Context) error {
	if err := s.administer(ctx, http.MethodPut, path("vhosts", s.vhost), object{}); err != nil {
		return err
	}
	return s.administer(ctx, http.MethodPut, path("permissions", s.vhost, tenant), object{"configure": ".*", "write": ".*", "read": ".*"})
}

func (s *side) close(ctx context.Context) error {
	return s.administer(ctx, http.MethodDelete, path("vhosts", s.vhost), nil)
}

func (s *side) run(ctx context.Context, step Step) answer {
	ctx, cancel := context.WithTimeout(ctx, stepTimeMax)
	defer cancel()
	switch step.Port {
	case amqpPort:
		return s.overAMQP(ctx, step)
	case streamPort:
		return s.overStream(ctx, step)
	}
	return s.overHTTP(ctx, step)
}
