package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestLoad_rabbitVariables(t *testing.T) {
	expand := strings.NewReplacer("image", "MILLRACE_IMAGE=server", "R_", "RABBITMQ_DEFAULT_", "M_", "MILLRACE_BOOTSTRAP__ADMIN_")
	for variables, want := range map[string]string{
		"R_USER=app R_PASS=p R_VHOST=v RABBITMQ_X=1":       ":@ {false  false []}",
		"image R_USER=app R_PASS=p R_VHOST=v RABBITMQ_X=1": "app:p@v {false /var/lib/rabbitmq false [RABBITMQ_X]}",
		"image R_PASS=p":                                  "guest:p@ {false /var/lib/rabbitmq false []}",
		"image R_USER=app R_PASS=":                        ":@ {false /var/lib/rabbitmq true []}",
		"image R_USER=app R_PASS=p M_USER=u M_PASSWORD=q": "u:q@ {false /var/lib/rabbitmq false []}",
		"image R_USER=app R_PASS=p M_PASSWORD_FILE=f":     "app:@ {false /var/lib/rabbitmq false []}",
	} {
		c, err := Load(Server(), "", strings.Fields(expand.Replace(variables)), pflag.NewFlagSet("", pflag.ContinueOnError))
		if got := fmt.Sprintf("%s:%s@%s %v", c.AdminUser, c.AdminPassword, c.BootstrapVHost, c.Image); err != nil || got != want {
			t.Errorf("%s: got %s, want %s; error: %v", variables, got, want, err)
		}
	}
}

// The data may have guest/guest from an earlier start, so it is not enough to create another first user.
func TestLoad_ownLoginKeepsGuestOnLoopback(t *testing.T) {
	const image = "MILLRACE_IMAGE=development MILLRACE_DEFAULT_STREAM__LOOPBACK_USERS=none "
	for variables, want := range map[string]bool{
		"":                        false,
		"RABBITMQ_DEFAULT_PASS=p": false,
		"RABBITMQ_DEFAULT_USER=guest RABBITMQ_DEFAULT_PASS=guest":                   false,
		"RABBITMQ_DEFAULT_USER=app RABBITMQ_DEFAULT_PASS=p":                         true,
		"RABBITMQ_DEFAULT_USER=app":                                                 true,
		"RABBITMQ_DEFAULT_PASS_FILE=f":                                              true,
		"MILLRACE_BOOTSTRAP__ADMIN_PASSWORD=p":                                      true,
		"MILLRACE_BOOTSTRAP__ADMIN_PASSWORD=p MILLRACE_STREAM__LOOPBACK_USERS=none": false,
	} {
		c, err := Load(Dev(), "", strings.Fields(image+variables), pflag.NewFlagSet("", pflag.ContinueOnError))
		if got := slices.Contains(c.Broker.LoopbackUsers, "guest"); err != nil || got != want {
			t.Errorf("%s: got %v, want %v; error: %v", variables, got, want, err)
		}
	}
}
