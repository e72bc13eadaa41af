package console

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// readsAtOnce bounds the memory and the disk time that browsing takes from consumers.
const readsAtOnce = 2

// ifReadable requires the permission that a consumer needs. No tag replaces it.
func ifReadable(next admin.Handler) admin.Handler {
	return func(r *admin.Request) (any, error) {
		stream, err := r.Stream()
		if err != nil {
			return nil, err
		}
		if !r.Identity.Allowed(r.View, stream.VHost, catalog.Read, stream.Name) {
			return admin.Reply{Status: http.StatusForbidden, Body: admin.Failure{
				Code: "not_allowed", Message: fmt.Sprintf("user %q has no permission to read %q", r.User, stream.Name),
				Try: "an administrator can grant it with millrace permission set",
			}}, nil
		}
		return next(r)
	}
}

type readSlots chan struct{}

func (slots readSlots) read(r *admin.Request, _ *catalog.Stream, replica *replication.Replica) (any, error) {
	_, end := replica.Committed()
	query, err := queryOf(r, end)
	if err != nil {
		return nil, err
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
		return readPage(r.Context(), replica, query)
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// queryOf reads ?count=, ?match=, and ?offset= or ?time=. Without a position, a search starts
// at the first message, and any other request gets the last messages.
func queryOf(r *admin.Request, end chunk.Offset) (browseQuery, error) {
	count, err := strconv.Atoi(cmp.Or(r.Query("count"), "10"))
	if err != nil || count < 1 || count > pageCountMax {
		return browseQuery{}, fmt.Errorf("%w: count must be 1 to %d", admin.ErrBadQuery, pageCountMax)
	}
	position, err := strconv.ParseUint(cmp.Or(r.Query("offset"), r.Query("time"), "0"), 10, 63)
	if err != nil {
		return browseQuery{}, fmt.Errorf("%w: offset and time must be whole numbers from 0 on", admin.ErrBadQuery)
	}
	from := segstore.Spec{Kind: segstore.AtOffset}
	switch {
	case r.Query("offset") != "":
		from.Offset = chunk.Offset(position)
	case r.Query("time") != "":
		from = segstore.Spec{Kind: segstore.AtTimestamp, Timestamp: chunk.Timestamp(position)}
	case r.Query("match") == "":
		from.Offset = end - min(end, chunk.Offset(count))
	}
	return browseQuery{From: from, Count: count, Match: []byte(r.Query("match"))}, nil
}
