package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
)

// Tags are the tags that a user can have. All but the last two mean the same as in RabbitMQ:
//
//   - management sees the virtual hosts in which the user has a permission, their streams,
//     and the user's own connections, publishers and consumers.
//   - policymaker can also change the retention of those streams, and their policies.
//   - monitoring sees all virtual hosts, clients and nodes.
//   - administrator can do everything, including users, permissions and profiles.
//   - impersonator may publish with the user_id of another user. It opens no HTTP API.
//   - resume has the node store the offsets of AMQP consumers without arguments. It opens no HTTP API.
//   - kafka-alter may change existing topics and delete offsets through the Kafka port. It opens no HTTP API.
var Tags = []string{administratorTag, ImpersonatorTag, catalog.KafkaAlterTag, managementTag, monitoringTag, policymakerTag, catalog.ResumeTag}

// ImpersonatorTag counts only on the AMQP port.
const ImpersonatorTag = logins.ImpersonatorTag

const (
	administratorTag = catalog.AdministratorTag
	managementTag    = "management"
	monitoringTag    = "monitoring"
	policymakerTag   = "policymaker"
)

// A Right is what a user needs to call a route. Nobody has the zero Right.
type Right int

// The rights.
const (
	Anyone        Right = iota + 1 // needs no login: probes, the console's files, and metrics unless http.metrics says otherwise
	Tenant                         // sees the user's own virtual hosts and clients
	Policymaker                    // changes retention in those virtual hosts
	Monitor                        // sees everything except users and permissions
	Administrator                  // can do everything
)

// tagsFor lists the tags that grant each right.
var tagsFor = map[Right][]string{
	Tenant:        {managementTag, policymakerTag, monitoringTag, administratorTag},
	Policymaker:   {policymakerTag, administratorTag},
	Monitor:       {monitoringTag, administratorTag},
	Administrator: {administratorTag},
}

func (r Right) grantedTo(tags []string) bool {
	return slices.ContainsFunc(tags, func(tag string) bool { return slices.Contains(tagsFor[r], tag) })
}

// mayChangeRetention refuses a policymaker who sees a virtual host only by the tag monitoring.
func (r *Request) mayChangeRetention(vhost string) error {
	if !r.Identity.MayEnter(r.View, vhost) && !r.IsAdministrator {
		return fmt.Errorf("%w: changing retention needs a permission in virtual host %q", ErrNotAllowed, vhost)
	}
	return nil
}

// admit checks the host name, the login and the right, in that order. It records in r who the user
// is and what the user may see. The user becomes the actor, whom the audit log names for all
// changes that are made with the request's context.
func (s *Server) admit(needed Right, r *Request) (err error) {
	r.User, r.fromPeer = r.Context().Value(peerUser{}).(string)
	if r.fromPeer || needed == Anyone {
		// Any host name will do: probes and Prometheus use names that the node can't know.
		r.View = s.view()
		r.SeesAll = true
		r.IsAdministrator = r.fromPeer
		return nil
	}
	if !s.hosts.include(r.Host) {
		return fmt.Errorf("%w: %q", errOtherHost, hostOf(r.Host))
	}
	if r.Identity, err = s.Sessions.identify(r); err != nil {
		return err
	}
	r.User = r.Identity.Name
	r.View = s.view()
	tags, ok := r.Identity.Tags(r.View)
	if !ok {
		return errBadCredentials
	}
	if !needed.grantedTo(tags) {
		return fmt.Errorf("%w: it needs the tag %s", ErrNotAllowed, strings.Join(tagsFor[needed], " or "))
	}
	if err := s.refuseIfStale(needed, r); err != nil {
		return err
	}
	r.SeesAll = Monitor.grantedTo(tags)
	r.IsAdministrator = Administrator.grantedTo(tags)
	r.Request = r.WithContext(actor.With(r.Context(), catalog.Actor{User: r.User, Address: r.clientAddress(), Port: r.port, Node: s.Peers.self}))
	return nil
}

// refuseIfStale leaves only monitoring to a node whose users and permissions may be outdated.
func (s *Server) refuseIfStale(needed Right, r *Request) error {
	if monitors := needed == Monitor && r.Method == http.MethodGet; monitors || !s.Health.cluster.Stale() {
		return nil
	}
	h := s.Health.own()
	return fmt.Errorf("%s %w: %s", h.Node, errNotReady, h.unready())
}
