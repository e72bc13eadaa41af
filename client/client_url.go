package client

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
)

// ErrURL means that ParseURL can't read a URL. The error never quotes it, because it may hold a password.
var ErrURL = errors.New("the URL is not rabbitmq-stream://user:password@host:port/vhost")

// ParseURL reads the URL that RabbitMQ's stream clients use. Commas may separate several brokers:
//
//	rabbitmq-stream://user:password@host1:5552,host2:5552/vhost
//
// Only the scheme and a host are required. The scheme rabbitmq-stream+tls turns on TLS, and changes
// the default port from 5552 to 5551.
func ParseURL(text string) (Config, error) {
	bad := func(why string) (Config, error) { return Config{}, fmt.Errorf("%w: %s", ErrURL, why) }
	var cfg Config
	scheme, rest, _ := strings.Cut(strings.TrimSpace(text), "://")
	defaultPort := "5552"
	switch strings.ToLower(scheme) {
	case "rabbitmq-stream":
	case "rabbitmq-stream+tls":
		cfg.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
		defaultPort = "5551"
	default:
		return bad("it must begin with rabbitmq-stream:// or rabbitmq-stream+tls://")
	}
	hosts, path, _ := strings.Cut(rest, "/")
	var err error
	if cfg.VirtualHost, err = url.PathUnescape(path); err != nil || strings.ContainsAny(path, "/@") || strings.ContainsAny(rest, "?#") {
		return bad(explainDelimiter(rest, path))
	}
	if at := strings.LastIndexByte(hosts, '@'); at >= 0 {
		login, err := url.Parse("//" + hosts[:at] + "@host")
		if err != nil {
			return bad(needsEscape)
		}
		cfg.User = login.User.Username()
		hosts = hosts[at+1:]
		if cfg.Password, _ = login.User.Password(); cfg.User == "" {
			return bad("the user is empty")
		}
	}
	for host := range strings.SplitSeq(hosts, ",") {
		u, err := url.Parse("//" + host)
		if err != nil || u.Hostname() == "" || strings.ContainsAny(u.Hostname(), "[]") || strings.Contains(u.Hostname(), ":") && host[0] != '[' {
			return bad("a host or its port is not valid")
		}
		port := cmp.Or(u.Port(), defaultPort)
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return bad("a port is not between 1 and 65535")
		}
		cfg.Addrs = append(cfg.Addrs, net.JoinHostPort(u.Hostname(), port))
	}
	cfg.Addr = cfg.Addrs[0]
	cfg.Addrs = cfg.Addrs[1:]
	return cfg, nil
}

const needsEscape = "a character needs percent-encoding, such as %2F for / and %40 for @"

// explainDelimiter says why a URL has a delimiter where none belongs. rest follows the scheme, and path the first slash in it.
func explainDelimiter(rest, path string) string {
	lower := strings.ToLower(rest)
	afterLogin := rest[strings.LastIndexByte(rest, '@')+1:]
	vhost, endsWithSlash := strings.CutSuffix(path, "/")
	switch {
	case strings.Contains(lower, "rabbitmq-stream://"), strings.Contains(lower, "rabbitmq-stream+tls://"):
		return "for several brokers, list only the hosts, as in rabbitmq-stream://host1:5552,host2:5552"
	case strings.Contains(afterLogin, "?"):
		return "it takes no parameters; remove them, or write %3F if the ? is part of the virtual host"
	case endsWithSlash && vhost != "" && !strings.ContainsAny(vhost, "/@"):
		return "remove the slash after the virtual host, or write %2F if it is part of the name"
	}
	return needsEscape
}
