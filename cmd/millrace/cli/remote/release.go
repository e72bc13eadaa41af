package remote

import (
	"bytes"
	"context"
	"errors"
	"net/http"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// A node before catalog.Floor may carry out a dry run that it does not know, so a command checks each node before its
// first change there. The status has the node's version, but only users with the tag monitoring may read it, and it
// waits for the disk and for other nodes. So the command looks in the API's description for a field that came with
// the floor's release. Change both constants when the floor rises.
const (
	floorRelease = "0.10"
	floorField   = "packs_batches:"
)

const descriptionPath = "/api/v1/openapi.yaml"

// ErrOldNode means that a node runs a release that this command can't work with.
var ErrOldNode = errors.New("old node")

// refuseOldNode fails unless the chosen node is known to be new enough. If that node is down, it chooses another one.
func (a *API) refuseOldNode(ctx context.Context) error {
	if _, passed := a.current.Load(a.Addr); passed {
		return nil
	}
	var description Binary
	if err := a.ask(ctx, http.MethodGet, descriptionPath, nil, &description); err != nil {
		return err
	}
	switch {
	case bytes.Contains(description, []byte(floorField)):
		a.current.Store(a.Addr, true)
		return nil
	case bytes.Contains(description, []byte("openapi:")):
		return a.OldNode()
	}
	return terminal.Fail(terminal.Failed, "%s does not look like a Millrace node's HTTP API", a.Addr).Suggest("--addr http://HOST:" + httpPort)
}

// OldNode returns the refusal to work with the chosen node, because it or another member is too old.
func (a *API) OldNode() error {
	p := terminal.Fail(terminal.Failed, "the cluster at %s has a node of a release before %s, which this command can't work with", a.Addr, floorRelease)
	p.Err = ErrOldNode
	return p.Suggest("use the millrace command of that node's release, or upgrade the cluster first")
}
