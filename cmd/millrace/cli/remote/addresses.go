package remote

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// The default ports of a node.
const (
	streamPort    = "5552"
	streamPortTLS = "5551"
	httpPort      = "7080"
)

// addressList splits the comma-separated value of --stream or --addr and drops duplicates.
func addressList(text string) []string {
	var list []string
	for item := range strings.SplitSeq(text, ",") {
		item = strings.TrimSpace(item)
		if item != "" && !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return list
}

// withPort adds port to an address that has none. The host may be a name, an IPv4 address, or an
// IPv6 address with or without brackets.
func withPort(address, port string) (string, error) {
	bare := strings.TrimSuffix(strings.TrimPrefix(address, "["), "]")
	if _, err := netip.ParseAddr(bare); err == nil {
		return net.JoinHostPort(bare, port), nil
	}
	if !strings.Contains(address, ":") {
		return net.JoinHostPort(address, port), nil
	}
	host, own, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	if _, err := net.LookupPort("tcp", own); err != nil {
		return "", err
	}
	return net.JoinHostPort(host, own), nil
}

// streamAddresses parses the addresses of stream ports, with port as the default port.
func streamAddresses(text, port string) ([]string, error) {
	var list []string
	for _, item := range addressList(text) {
		address, err := withPort(item, port)
		if err != nil || strings.Contains(item, "/") {
			return nil, terminal.Usage("the address %s is not HOST:PORT", item).Suggest("n1:"+port+",n2:"+port, "n1    with port "+port)
		}
		list = append(list, address)
	}
	return list, nil
}

// httpAddresses parses --addr and returns base URLs in the order to try them. secure makes https
// the default scheme. An address without a port gives two URLs: first a node's default port, then
// the scheme's port, where a proxy may listen.
func httpAddresses(text string, secure bool) ([]string, error) {
	var list []string
	for _, item := range addressList(text) {
		scheme, rest, found := strings.Cut(item, "://")
		if !found {
			scheme = map[bool]string{false: "http", true: "https"}[secure]
			rest = item
		}
		at, path, _ := strings.Cut(rest, "/")
		at = at[strings.LastIndex(at, "@")+1:] // credentials come from other flags
		host, err := withPort(at, httpPort)
		var base *url.URL
		if err == nil {
			base, err = url.Parse(strings.TrimRight(scheme+"://"+host+"/"+path, "/"))
		}
		if err != nil || scheme != "http" && scheme != "https" {
			return nil, terminal.Usage("--addr %s is not a URL", item).Suggest("--addr http://localhost:" + httpPort)
		}
		list = append(list, base.String())
		if other, _ := withPort(at, "0"); other != host { // no port is given
			base.Host = strings.TrimSuffix(host, ":"+httpPort)
			list = append(list, base.String())
		}
	}
	return slices.Compact(list), nil
}

// CheckAddresses rejects malformed values of --stream and --addr.
func CheckAddresses(stream, addr string) error {
	_, badStream := streamAddresses(stream, streamPort)
	_, badAddr := httpAddresses(addr, false)
	return cmp.Or(badStream, badAddr)
}
