package stream

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire"
)

func TestCoalesce_autoNeedsARequest(t *testing.T) {
	view, _, _, err := catalog.New().Apply(catalog.Command{Body: &catalog.RaiseVersion{To: catalog.Version}}.Encode())
	if err != nil {
		t.Fatal(err)
	}
	for _, request := range []string{"", "false", "true"} {
		properties := wire.PropertiesFrom(map[string]string{wire.PropertyCoalesce: request})
		for setting, want := range map[string]bool{"auto": request == "true", "on": request != "false", "off": false} {
			if got := coalesces(setting, view, properties); got != want {
				t.Errorf("%s with the request %q: got %v", setting, request, got)
			}
		}
	}
}
