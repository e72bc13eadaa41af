package admin

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

func TestHTTPAddress(t *testing.T) {
	for want, e := range map[string]catalog.Endpoints{
		"localhost:7080": {HTTP: "localhost:7080", Node: "n1:7081"},
		"n1:7080":        {HTTP: "0.0.0.0:7080", Node: "n1:7081", Stream: "balancer:5552"},
		"[fd00::1]:7080": {HTTP: "[::]:7080", Node: ":7081", Stream: "[fd00::1]:5552"},
		"":               {Node: "n1:7081"},
	} {
		if got := httpAddress(e); got != want {
			t.Errorf("%+v: %q, want %q", e, got, want)
		}
	}
}
