package node

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
)

func TestDelays_refusesBadReports(t *testing.T) {
	d := delays{self: "n1", view: catalog.New, setBehind: func(b replication.Behind) { t.Errorf("the broker got %v", b) }}
	for _, body := range []string{
		``, `null`, `[]`, `{"from":"n2","behind":{"n3":["no stream"]}}`, `{"from":"stranger","behind":{"n1":["0000000000000001"]}}`,
	} {
		if _, err := d.serve(t.Context(), methodBehind, []byte(body)); err == nil {
			t.Errorf("%q is accepted", body)
		}
	}
}
