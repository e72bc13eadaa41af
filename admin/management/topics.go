package management

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// listTopicPermissions shows those of other users to administrators only.
func listTopicPermissions(r *admin.Request) (list []object, err error) {
	for p := range r.View.TopicPermissions() {
		visible := r.IsAdministrator || p.User == r.User && r.Identity.MayEnter(r.View, p.VHost)
		if visible && selects(r, "vhost", p.VHost) && selects(r, "user", p.User) && selects(r, "exchange", p.Exchange) {
			list = append(list, object{"user": p.User, "vhost": p.VHost, "exchange": p.Exchange, "write": p.Keys.Write, "read": p.Keys.Read})
		}
	}
	_, err = selectedUsers(r)
	return list, err
}

// findTopicPermissions fails in place of an empty list, as RabbitMQ does for one user in one virtual host.
func findTopicPermissions(r *admin.Request) ([]object, error) {
	list, err := listTopicPermissions(r)
	if err == nil && len(list) == 0 {
		return nil, errNotFound
	}
	return list, err
}

// putTopicPermission answers 201 for the user's first one in the virtual host.
func (a access) putTopicPermission(r *admin.Request) (any, error) {
	var p definitions.TopicPermission
	if err := r.ReadLenientJSON(&p, admin.BodyBytesMax); err != nil {
		return nil, err
	}
	p.VHost = r.PathValue("vhost")
	p.User = r.PathValue("user")
	command, err := p.Command()
	if err != nil {
		return nil, err
	}
	err = a.propose(r, command)
	if len(slices.Collect(r.View.TopicPermissionsOf(p.VHost, p.User))) > 0 {
		return nil, err
	}
	return admin.Reply{Status: http.StatusCreated}, err
}

// deleteTopicPermissions clears the topic permission for the path's exchange, or else all that the user
// has in the virtual host. It proposes the command even if it answers 404, because this node's view may
// be behind.
func (a access) deleteTopicPermissions(r *admin.Request) (any, error) {
	command := &catalog.ClearTopicPermissions{VHost: r.PathValue("vhost"), User: r.PathValue("user")}
	exchange := r.PathValue("exchange")
	if exchange != "" {
		command.Exchange = &exchange
	}
	err := a.propose(r, command)
	_, missing := findTopicPermissions(r)
	return nil, cmp.Or(err, missing)
}
