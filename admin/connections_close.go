package admin

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/cluster/catalog"
)

// oneOfMany is a query that tells a node not to write an audit entry for the closed connection, because
// CloseAllOf writes one for all of them.
const oneOfMany = "one_of_many=true"

// CloseAllOf closes a user's connections on all nodes. It fails if some may still be open.
func (c *Clients) CloseAllOf(r *Request, user string) error {
	if user != r.User && !r.IsAdministrator {
		return fmt.Errorf("%w: only an administrator closes the connections of another user", ErrNotAllowed)
	}
	all, err := c.Connections(r)
	if err != nil {
		return err
	}
	closed := 0
	defer func() {
		if closed > 0 {
			r.Record(catalog.AuditEntry{Class: catalog.RoutineEvent, Action: "closed the connections of user", Name: user, Details: fmt.Sprint(closed, " in all")})
		}
	}()
	for _, conn := range all.Items {
		if conn.User != user {
			continue
		}
		request := &PeerRequest{Method: "DELETE", Target: connectionsPath + "/" + router.Escape(conn.Name) + "?" + oneOfMany, User: r.User}
		answer, err := c.peers.send(r.Context(), conn.Node, request)
		if err != nil {
			return err
		}
		if answer.Status >= http.StatusMultipleChoices && answer.Status != http.StatusNotFound { // it may have ended by itself
			return fmt.Errorf("node %s has not closed %q: %s", conn.Node, conn.Name, answer.Body)
		}
		closed++
	}
	if len(all.Unknown) > 0 {
		return fmt.Errorf("%w: %s; the connections on the others are closed", ErrSilent, strings.Join(all.Unknown, "; "))
	}
	return nil
}
