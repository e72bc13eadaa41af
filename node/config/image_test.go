package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestLoad_rabbitVariables(t *testing.T) {
	expand := strings.NewReplacer("image", "MILLRACE_IMAGE=server", "R_", "RABBITMQ_DEFAULT_", "M_", "MILLRACE_BOOTSTRAP__ADMIN_")
	for variables, want := range map[string]string{
		"R_USER=app R_PASS=p R_VHOST=v RABBITMQ_X=1":       ":@ {false false []}",
		"image R_USER=app R_PASS=p R_VHOST=v RABBITMQ_X=1": "app:p@v {false false [RABBITMQ_X]}",
		"image R_PASS=p":                                  "guest:p@ {false false []}",
		"image R_USER=app R_PASS=":                        ":@ {false true []}",
		"image R_USER=app R_PASS=p M_USER=u M_PASSWORD=q": "u:q@ {false false []}",
		"image R_USER=app R_PASS=p M_PASSWORD_FILE=f":     "app:@ {false false []}",
	} {
		c, err := Load(Server(), "", strings.Fields(expand.Replace(variables)), pflag.NewFlagSet("", pflag.ContinueOnError))
		if got := fmt.Sprintf("%s:%s@%s %v", c.AdminUser, c.AdminPassword, c.BootstrapVHost, c.Image); err != nil || got != want {
			t.Errorf("%s: got %s, want %s; error: %v", variables, got, want, err)
		}
	}
}
