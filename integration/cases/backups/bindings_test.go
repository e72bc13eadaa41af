//go:build cases

package backups

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func TestRestore_bindsASingleStreamAgain(t *testing.T) {
	o, folder := withOrders(t, 1, 10)
	o.run("exchange create events --type topic")
	o.run("exchange create regions --type direct")
	exchanges := []string{"events", "regions", "amq.topic"}
	for _, x := range exchanges {
		o.run("exchange bind --yes --binding-key eu", x, "orders")
	}
	o.run("backup", folder)
	o.run("stream delete orders --now --yes")
	o.run("restore --only orders --as copy", folder)
	o.run("restore --only orders", folder)
	for _, x := range exchanges {
		if shown := o.run("exchange bindings -o json", x); !strings.Contains(shown, `"orders"`) || strings.Contains(shown, `"copy"`) {
			t.Errorf("%s has %s", x, shown)
		}
	}

	o.run("stream delete orders --now --yes")
	o.run("exchange bind --yes --binding-key us regions copy")
	o.expect(terminal.Failed, "regions", "restore --only orders", folder)
}
