package management

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/declare"
	"github.com/millrace/millrace/cluster/catalog"
)

var (
	errNotFound     = errors.New("not found")
	errUnsupported  = errors.New("not supported")
	errNotConfirmed = errors.New("the message is not confirmed")
	errNotCounted   = errors.New("the number of messages is unknown")
)

// statuses lists the errors that package admin does not know, or for which RabbitMQ has
// another status.
var statuses = []struct {
	err    error
	status int
	code   string
}{
	{errNotFound, http.StatusNotFound, "not_found"},
	{errUnsupported, http.StatusNotFound, admin.NoSuchCall},
	{declare.ErrRefused, http.StatusForbidden, "not_allowed"},
	{catalog.ErrExchangeInternal, http.StatusForbidden, "not_allowed"},
	{catalog.ErrExchangeDiffers, http.StatusBadRequest, "exchange_differs"},
	{errNotConfirmed, http.StatusServiceUnavailable, "not_confirmed"},
	{errNotCounted, http.StatusServiceUnavailable, "not_counted"},
	{catalog.ErrSuperStreamMissing, http.StatusNotFound, "super_stream_missing"},
	{catalog.ErrSuperStreamExists, http.StatusBadRequest, "super_stream_exists"},
	{catalog.ErrStreamDiffers, http.StatusBadRequest, admin.StreamDiffers},
	{catalog.ErrLimit, http.StatusBadRequest, "limit"},
	{admission.ErrQuota, http.StatusBadRequest, "limit"},
	{admission.ErrStreamsFull, http.StatusBadRequest, "limit"},
}

// failure has the two fields that RabbitMQ's tools print, and those of Millrace's own API.
type failure struct {
	Error  string `json:"error"`
	Reason string `json:"reason"`
	admin.Failure
}

func explain(err error) (int, any) {
	status, own := admin.FailureOf(err)
	for _, row := range statuses {
		if errors.Is(err, row.err) {
			status = row.status
			own = admin.Failure{Code: row.code, Message: err.Error()}
			break
		}
	}
	name := own.Code
	switch status {
	case http.StatusBadRequest:
		name = "bad_request"
	case http.StatusUnauthorized, http.StatusForbidden:
		name = "not_authorised"
	case http.StatusNotFound:
		name = "Object Not Found"
	}
	return status, failure{name, own.Message, own}
}

// unsupported answers the calls that have no route. A known feature of RabbitMQ gets 400,
// because tools print no reason for a 404.
func unsupported(r *admin.Request) (any, error) {
	section, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/api/"), "/")
	var reason string
	switch last := path.Base(r.URL.Path); {
	case r.Method == http.MethodGet:
	case section == "queues" && last == "contents":
		reason = "a stream can't be purged; change its retention, or delete it"
	case section == "queues" && last == "get":
		reason = "messages can't be read over HTTP; use a stream client or millrace consume"
	case section == "parameters", section == "global-parameters":
		reason = "Millrace has no parameters, shovels or federation"
	}
	if reason != "" {
		return nil, fmt.Errorf("%w: %s", catalog.ErrBadArgument, reason)
	}
	return nil, fmt.Errorf("%w: %s %s; Millrace has streams only", errUnsupported, r.Method, r.URL.EscapedPath())
}

// rules returns the rules for the path's virtual host. As in RabbitMQ, the administrator tag does
// not replace a permission. It lifts the quotas, as in Millrace's own API.
func (p *backend) rules(r *admin.Request) declare.Rules {
	vhost := r.PathValue("vhost")
	rules := declare.Rules{View: r.View, VHost: vhost, User: r.User, MayRoute: r.Identity.MayRoute, May: func(action catalog.Action, name string) bool {
		return r.Identity.Allowed(r.View, vhost, action, name)
	}}
	if !r.IsAdministrator {
		rules.StreamsPerNode = p.Config.Broker.Streams
	}
	return rules
}

// declared answers a PUT: 201 if it created something, and 204 if err is exists.
func declared(err, exists error) (any, error) {
	if errors.Is(err, exists) {
		return nil, nil
	}
	return admin.Reply{Status: http.StatusCreated}, err
}
