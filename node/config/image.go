package config

import (
	"slices"
	"strings"
)

// ImageVariable is set by the container image, to "server" or "development".
const ImageVariable = "MILLRACE_IMAGE"

// AutoHost is the advertised.host with which a single node in a container answers each client by its address.
const AutoHost = "auto"

// Image is what a node in the container image learns from its environment, apart from settings.
type Image struct {
	Development bool
	// RabbitData is where RabbitMQ's image keeps its data. That folder exists only if a volume is mounted there.
	RabbitData string
	// LacksPassword means that only RABBITMQ_DEFAULT_USER is set. That stops a new cluster, but not an existing one.
	LacksPassword bool
	Ignored       []string // the names of RabbitMQ's variables that have no effect
}

// rabbitKeys maps the variables of RabbitMQ's image to the settings whose defaults they change.
var rabbitKeys = map[string]string{
	"RABBITMQ_DEFAULT_USER": "bootstrap.admin_user", "RABBITMQ_DEFAULT_PASS": "bootstrap.admin_password", "RABBITMQ_DEFAULT_VHOST": "bootstrap.vhost",
}

// readImage fills the lowest layer from RabbitMQ's variables. It does nothing outside the image,
// where they may be meant for a real RabbitMQ.
func (l *layers) readImage(environ []string) (image Image) {
	kind := ""
	rabbit := source{}
	for _, line := range environ {
		switch name, value, _ := strings.Cut(line, "="); {
		case value == "":
		case name == ImageVariable:
			kind = value
		case rabbitKeys[name] != "":
			rabbit[rabbitKeys[name]] = givenValue{texts: []string{value}, source: "variable " + name, place: "variable " + name}
		case strings.HasPrefix(name, "RABBITMQ_"):
			image.Ignored = append(image.Ignored, name)
		}
	}
	if kind == "" {
		return Image{}
	}
	image.Development = kind == "development"
	image.RabbitData = "/var/lib/rabbitmq"
	own, _ := l.over(Config{}) // the caller reports wrong values
	_, ownPassword := own.FirstAdministrator()
	_, hasUser := rabbit["bootstrap.admin_user"]
	switch pass, hasPassword := rabbit["bootstrap.admin_password"]; {
	case ownPassword:
		delete(rabbit, "bootstrap.admin_password")
	case !hasPassword:
		image.LacksPassword = hasUser
		delete(rabbit, "bootstrap.admin_user")
	case !hasUser: // as in RabbitMQ
		rabbit["bootstrap.admin_user"] = givenValue{texts: []string{"guest"}, source: pass.source, place: pass.place}
	}
	l[byRabbitMQ] = rabbit
	if image.Development && l.replacesGuest(image) {
		delete(l[byPackage], "stream.loopback_users")
	}
	return image
}

// replacesGuest reports whether the user has asked for a login other than guest. The development image must
// then keep guest on loopback, because guest/guest may exist anyway: in older data, or after an ignored variable.
func (l *layers) replacesGuest(image Image) bool {
	c, _ := l.over(Config{}) // the caller reports wrong values
	if name, given := c.FirstAdministrator(); given {
		return name != "guest"
	}
	return image.LacksPassword || slices.Contains(image.Ignored, "RABBITMQ_DEFAULT_PASS_FILE")
}
