//go:build cases

package management

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/rig"
)

func TestUndelete_rightsAndBadRequests(t *testing.T) {
	t.Parallel()
	w := startTenants(t)
	for _, path := range []string{"/api/queues/shop/shop-orders", "/api/vhosts/vault"} {
		w.node.Request("DELETE", w.node.Management+path, nil).Want(t, 204)
	}
	// bob gets a new virtual host with the name of the deleted one.
	w.do("POST", "/api/v1/vhosts", map[string]any{"name": "vault"})
	w.do("PUT", "/api/v1/permissions/vault/bob", map[string]any{"read": ".*"})
	if _, text := w.ask("bob", "GET", w.node.HTTP+admin.DeletedPath); !strings.Contains(text, "shop-orders") || strings.Contains(text, "vault") {
		t.Errorf("bob sees %s", text)
	}
	if _, text := w.ask("eve-vault", "GET", w.node.HTTP+admin.DeletedPath+"?vhost=shop"); strings.Contains(text, "shop-orders") {
		t.Errorf("eve sees %s", text)
	}
	w.do("POST", "/api/v1/streams", map[string]any{"vhost": "shop", "name": "shop-orders"})
	w.node.Request("DELETE", "/api/v1/streams/shop/shop-orders?now=maybe", nil).Want(t, 400)
	w.do("DELETE", "/api/v1/streams/shop/shop-orders", nil)
	kept := rig.DeletedOn(t, w.node)
	for _, action := range []string{"/undelete", "/purge"} {
		if status, text := w.ask("bob", "POST", w.node.HTTP+admin.DeletedPath+action); status != 403 {
			t.Errorf("%s by bob: %d %s", action, status, text)
		}
		for body, want := range map[any]int{
			"text":                 400,
			admin.DeletedRequest{}: 404,
			admin.DeletedRequest{VHost: "shop", Name: "shop-orders"}:                                 409,
			admin.DeletedRequest{VHost: "shop", Name: "shop-orders", Super: true}:                    404,
			admin.DeletedRequest{VHost: "shop", Name: "shop-orders", ID: kept[1].ID}:                 404,
			admin.DeletedRequest{VHost: "vault", Name: "vault-orders", As: strings.Repeat("x", 256)}: 400,
		} {
			w.node.Request("POST", admin.DeletedPath+action, body).Want(t, want)
		}
	}
	w.node.Run(t, "stream", "undelete", "shop-orders", "--vhost", "shop", "--id", kept[0].ID).Want(0)
	if left := rig.DeletedOn(t, w.node); len(left) != 2 || left[1].ID != kept[2].ID {
		t.Errorf("left are %+v", left)
	}
}
