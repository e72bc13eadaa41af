package cli

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

// Other nodes use the version to tell which metadata commands this binary supports.
func TestVersion_tellsWhatTheProgramKnows(t *testing.T) {
	if known := catalog.KnownBy(Version); known != catalog.Version {
		t.Errorf("version %s stands for version %d of the metadata, and the program knows %d: raise it to %s-dev",
			Version, known, catalog.Version, catalog.ReleaseOf(catalog.Version))
	}
}
