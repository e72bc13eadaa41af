package membership

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

// Only a refusal that names the floor or a later version lets a node join.
func TestVersionNamedIn(t *testing.T) {
	current, _, _ := catalog.New().Do(catalog.Command{Body: &catalog.RaiseVersion{To: catalog.Version}})
	oldest := catalog.KnownBy("")
	for _, row := range []struct {
		refusal error
		want    int
	}{
		{current.CheckNode("n4", catalog.ReleaseOf(0)), catalog.Version}, // this release may lead beside nodes of 0.10
		{errors.New(`a node runs an older version: this cluster uses version 0.10.0, and "n4" runs 0.1.0; upgrade this node`), catalog.KnownBy("0.10.0")},
		{errors.New(`a node runs an older version: this cluster uses version 0.9.0, and "n4" runs 0.1.0; upgrade this node`), catalog.KnownBy("0.9.0")},
		{errors.New(`this cluster uses version 0.9.0, and "this cluster uses version 0.10.0," runs 0.1.0`), catalog.KnownBy("0.9.0")},
		{errors.New("this cluster uses version "), oldest},
		{removedError("n4"), oldest},
		{nil, oldest},
	} {
		if got := versionNamedIn(row.refusal); got != row.want {
			t.Errorf("%v: version %d, want %d", row.refusal, got, row.want)
		}
	}
}

func FuzzVersionNamedIn(f *testing.F) {
	f.Add("this cluster uses version 0.10.0, and")
	f.Fuzz(func(t *testing.T, text string) {
		if got := versionNamedIn(errors.New(text)); got < catalog.KnownBy("") || got > catalog.Version {
			t.Errorf("version %d", got)
		}
	})
}

// A node at the floor registers all endpoints before it has seen the catalog. It then needs no second commit, so a
// quorum that is lost after its admission does not delay its start.
func TestSelf_withholdsKafkaOnlyBelowTheFloor(t *testing.T) {
	for _, oldFormat := range []bool{false, true} {
		l := startCase{id: usedDisk, oldFormat: oldFormat}.prepare(t)
		l.Endpoints.Kafka = "m:9092"
		if withheld := l.self().Endpoints.Kafka == ""; withheld != oldFormat {
			t.Errorf("old format %t: withheld %t", oldFormat, withheld)
		}
	}
}
