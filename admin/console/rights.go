package console

import (
	"fmt"
	"net/http"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
)

// ifAllowed runs next only if the user has the permission on the stream that a consumer or a publisher would need. A
// user tag, even administrator, does not replace that permission.
func ifAllowed(action catalog.Action, verb string, next admin.Handler) admin.Handler {
	return func(r *admin.Request) (any, error) {
		stream, err := r.Stream()
		if err != nil {
			return nil, err
		}
		if !r.Identity.Allowed(r.View, stream.VHost, action, stream.Name) {
			return admin.Reply{Status: http.StatusForbidden, Body: admin.Failure{
				Code: "not_allowed", Message: fmt.Sprintf("user %q has no permission to %s %q", r.User, verb, stream.Name),
				Try: "an administrator can grant it with millrace permission set",
			}}, nil
		}
		return next(r)
	}
}

// streamRights tell the console what to offer for a stream. For a super stream, one partition is enough.
type streamRights struct {
	Read    bool `json:"read"`
	Publish bool `json:"publish"`
}

func rightsOf(r *admin.Request) (any, error) {
	streams, err := r.Streams()
	var rights streamRights
	for _, s := range streams {
		isClosed := s.Mirrored() || s.Restoring() || s.Fenced
		rights.Read = rights.Read || r.Identity.Allowed(r.View, s.VHost, catalog.Read, s.Name)
		takesMessage := !isClosed && r.Identity.Allowed(r.View, s.VHost, catalog.Write, s.Name)
		rights.Publish = rights.Publish || takesMessage
	}
	return rights, err
}
