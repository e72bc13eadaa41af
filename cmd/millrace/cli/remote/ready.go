package remote

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// reasonBytesMax bounds what is read of a readiness answer.
const reasonBytesMax = 1 << 10

// Unready returns why the node does not serve clients, or "" if it does. It needs no login.
func (a *API) Unready(ctx context.Context) (why string, err error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	if err := a.connect(); err != nil {
		return "", err
	}
	if err := a.pick(ctx); err != nil {
		return "", err
	}
	if why, err = a.askReadiness(ctx, a.Addr); err != nil {
		return "", a.unreachable(err)
	}
	return why, nil
}

// askReadiness returns the reason that a node's /readyz gives, or "" if the node is ready.
func (a *API) askReadiness(ctx context.Context, node string) (why string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, node+"/readyz", nil)
	if err != nil {
		return "", err
	}
	res, err := a.client.Do(req)
	var request *url.Error
	if errors.As(err, &request) {
		err = request.Err // drop the URL, which the user did not type
	}
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		return "", nil
	}
	body, _ := io.ReadAll(io.LimitReader(res.Body, reasonBytesMax)) // the status is reason enough
	return cmp.Or(strings.TrimSpace(string(body)), res.Status), nil
}
