//go:build cases

package limits

import (
	"fmt"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// limitsOfTenants are set by a command for one user or virtual host.
var limitsOfTenants = map[string]func(*limit){
	"streams of a virtual host": func(l *limit) {
		conn, err := l.tenant("streams", "vhost", "--max-queues")()
		if err != nil {
			l.Fatal(err)
		}
		for i := range few {
			l.below(conn.Create(l.Context(), fmt.Sprint("s", i), nil))
		}
		l.refused(wire.CodePreconditionFailed, func() error { return conn.Create(l.Context(), "more", nil) })
	},
	"connections of a virtual host": func(l *limit) { l.connections(l.tenant("hosts", "vhost", "--max-connections")) },
	"connections of a user":         func(l *limit) { l.connections(l.tenant("users", "user", "--max-connections")) },
	"publishers, subscriptions and AMQP channels of a user": func(l *limit) {
		conn, err := l.tenant("channels", "user", "--max-channels")()
		if err != nil {
			l.Fatal(err)
		}
		l.below(conn.Create(l.Context(), "orders", nil))
		declare := func() error {
			_, err := conn.DeclarePublisher(l.Context(), client.PublisherConfig{Stream: "orders"})
			return err
		}
		for range few {
			l.below(declare())
		}
		l.refused(wire.CodePreconditionFailed, declare)
	},
}

// tenant creates a user and a virtual host of the same name, and sets a limit for one of them. It
// returns a function that connects as the user.
func (l *limit) tenant(name, of, flag string) func() (*client.Conn, error) {
	l.Helper()
	l.answered(201, "POST", "/api/v1/vhosts", admin.NewVHost{Name: name}, "")
	l.answered(201, "POST", "/api/v1/users", admin.NewUser{Name: name, Secret: admin.Secret{Password: name}}, "")
	l.answered(204, "PUT", "/api/v1/permissions/"+name+"/"+name, admin.Patterns{Configure: ".*", Write: ".*", Read: ".*"}, "")
	l.common.Run(l, of, "limit", "set", name, flag, fmt.Sprint(few)).Want(0)
	return func() (*client.Conn, error) {
		conn, err := client.Dial(l.Context(), client.Config{Addr: l.common.Stream, User: name, Password: name, VirtualHost: name})
		if err == nil {
			l.Cleanup(conn.Abort)
		}
		return conn, err
	}
}

// connections opens as many as a tenant may have, and one more.
func (l *limit) connections(dial func() (*client.Conn, error)) {
	l.Helper()
	for range few {
		_, err := dial()
		l.below(err)
	}
	l.refused(wire.CodePreconditionFailed, func() error {
		_, err := dial()
		return err
	})
}
