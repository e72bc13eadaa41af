package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/cluster/catalog"
)

// access says what a connection's user may do. The handshake sets vhost and quota, which never
// change after Open. A renewal changes the login's rights, but not its user.
type access struct {
	directory Directory
	login     logins.Session
	vhost     string
	quota     *admission.QuotaUse // nil until the client has opened a virtual host
}

func (a *access) user() string { return a.login.Identity().Name }

// stream looks a stream up in the connection's virtual host.
func (a *access) stream(name string) (*catalog.Stream, bool) {
	return a.directory.View().Stream(a.vhost, name)
}

// mayStay reports whether the user still exists, and may still use the connection's virtual host.
func (a *access) mayStay() bool { return a.mayEnter(a.vhost) }

// mayEnter reports whether the user may open a virtual host.
func (a *access) mayEnter(vhost string) bool {
	return a.login.Identity().MayEnter(a.directory.View(), vhost)
}

// may reports whether the user has a permission on all of the streams.
func (a *access) may(action catalog.Action, streams ...string) bool {
	view := a.directory.View()
	id := a.login.Identity()
	return !slices.ContainsFunc(streams, func(name string) bool { return !id.Allowed(view, a.vhost, action, name) })
}

// maySee reports whether the user may read or write each of the streams.
func (a *access) maySee(streams ...string) bool {
	return !slices.ContainsFunc(streams, func(name string) bool { return !a.may(catalog.Read, name) && !a.may(catalog.Write, name) })
}

// mayOwn reports whether the user may create or delete a super stream.
func (a *access) mayOwn(name string, partitions []string) bool {
	return a.may(catalog.Configure, name) && a.may(catalog.Read, name) &&
		a.may(catalog.Configure, partitions...) && a.may(catalog.Write, partitions...)
}

// slot counts one publisher or subscription in its user's quota and in the node's total.
type slot struct {
	quota *admission.QuotaUse
	count *atomic.Int64
}

func (s slot) take() {
	s.count.Add(1)
	s.quota.ChannelOpened()
}

func (s slot) free() {
	s.count.Add(-1)
	s.quota.ChannelClosed()
}
