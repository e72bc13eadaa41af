package hosting

import (
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/config"
)

// As a Duration, 585 years would wrap around to five months.
func TestSettings_longAgeStaysLong(t *testing.T) {
	if age := Settings(catalog.Arguments{MaxAge: "585Y"}, &config.Tracking{}).RetainAge; age < 200*365*24*time.Hour {
		t.Errorf("messages are kept for %v", age)
	}
}
