package broker

import (
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
)

// access says what a connection's user may do. The handshake sets user and vhost, which never
// change after Open.
type access struct {
	directory   Directory
	user, vhost string
}

// mayEnter reports whether the user may open a virtual host.
func (a *access) mayEnter(vhost string) bool {
	view := a.directory.View()
	_, exists := view.VHost(vhost)
	_, allowed := view.Permission(vhost, a.user)
	return exists && allowed
}

// may reports whether the user has a permission on all of the streams.
func (a *access) may(action catalog.Action, streams ...string) bool {
	view := a.directory.View()
	return !slices.ContainsFunc(streams, func(name string) bool { return !view.Allowed(a.vhost, a.user, action, name) })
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

// recheckAccess drops the publishers and subscriptions that the user may no longer have. It closes
// the connection if the user is deleted or has lost the virtual host.
func (s *session) recheckAccess() {
	a := &s.access
	if _, exists := a.directory.View().User(a.user); !exists || !a.mayEnter(a.vhost) {
		s.kill()
		return
	}
	for _, use := range s.uses.all() {
		mayWrite, mayRead := a.may(catalog.Write, use.stream.Name), a.may(catalog.Read, use.stream.Name)
		if !mayWrite || !mayRead {
			s.uses.drop(use.stream.Incarnation, selection{
				publisher:    func(*publisher) bool { return !mayWrite },
				subscription: func(*subscription) bool { return !mayRead },
			})
		}
	}
}

// recheckUnless must be called after registering a connection, publisher or subscription. The user
// may have lost the permission just before, when recheckAccess could not yet find the new object.
func (s *session) recheckUnless(stillAllowed bool) {
	if !stillAllowed {
		s.recheckAccess()
	}
}
