package node

import (
	"errors"
	"fmt"
	"os"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/node/config"
)

// CheckFiles reads the files that a configuration names as Start does, and returns
// every problem that would end a start.
func CheckFiles(c config.Config) error {
	var problems []error
	if info, err := os.Stat(c.DataDir); err == nil && !info.IsDir() {
		problems = append(problems, fmt.Errorf("data.dir: %s is no folder", c.DataDir))
	}
	if c.TLSCert != "" {
		problems = append(problems, certificatesIn(c, hclog.NewNullLogger()).refresh())
	}
	if s := securityOf(c, hclog.NewNullLogger()); s != nil {
		problems = append(problems, s.load())
	}
	return errors.Join(problems...)
}
