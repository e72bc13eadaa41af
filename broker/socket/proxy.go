package socket

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// A load balancer that speaks the PROXY protocol begins each connection with a header, before TLS.
// The header names the client. Version 1 is a line of text:
//
//	PROXY TCP4 192.0.2.7 192.0.2.1 40000 5552\r\n
//
// Version 2 is binary:
//
//	0           12        13       14       16
//	| signature | command | family | length | source, destination, their ports, extensions |
//
// The library go-proxyproto does not fit: its wrapper hides the descriptor that sendfile and Reader
// need, and its parser reads beyond the header and refuses a line that arrives in two pieces.
const (
	proxyText      = "PROXY "
	proxyTextMax   = 107
	proxySignature = "\r\n\r\n\x00\r\nQUIT\n"

	proxyOwn     = 0x20 // the command of the balancer's own connections, such as health checks
	proxyRelayed = 0x21
	proxyTCP4    = 0x11
	proxyTCP6    = 0x21
)

// ErrProxyHeader says that a connection of a load balancer does not begin with a valid header.
var ErrProxyHeader = errors.New("the address is in stream.proxies, but it sent no valid header of the PROXY protocol")

// GuessWrapper tells the log that a connection to a plain port begins with TLS or a PROXY header, or returns "". tlsSetting
// names the port's counterpart with TLS.
func GuessWrapper(first []byte, tlsSetting string) string {
	switch {
	case first[0] == 0x16:
		return "TLS: this port is plain; clients over TLS have a port of their own, " + tlsSetting
	case LooksProxied(first):
		return GuessProxied
	}
	return ""
}

// GuessProxied is the hint for the log if LooksProxied.
const GuessProxied = "the PROXY protocol: add the load balancer's address to stream.proxies"

// LooksProxied reports whether the first four bytes of a connection are those of a PROXY header.
func LooksProxied(first []byte) bool {
	return bytes.HasPrefix(first, []byte(proxyText[:4])) || bytes.HasPrefix(first, []byte(proxySignature[:4]))
}

// ReadProxyHeader sets Peer to the client that a load balancer names. Call it before Handshake.
func (c *Conn) ReadProxyHeader(until time.Time) error {
	if err := c.raw.SetReadDeadline(until); err != nil {
		return err
	}
	client, err := readProxyHeader(c.raw)
	if err != nil {
		return err
	}
	c.Proxied = true
	if client.IsValid() {
		c.Peer = netip.AddrPortFrom(client.Addr().Unmap(), client.Port())
	}
	return c.raw.SetReadDeadline(time.Time{})
}

// SkipProxyHeader discards a header if the input begins with one. rest has the bytes that follow.
func SkipProxyHeader(from io.Reader) (rest io.Reader, found bool, err error) {
	first := make([]byte, 4)
	if _, err := io.ReadFull(from, first); err != nil {
		return nil, false, err
	}
	rest = io.MultiReader(bytes.NewReader(first), from)
	found = LooksProxied(first)
	if found {
		_, err = readProxyHeader(rest)
	}
	return rest, found, err
}

// readProxyHeader reads no byte beyond the header. The address is invalid if the header names no client.
func readProxyHeader(from io.Reader) (netip.AddrPort, error) {
	first := make([]byte, len(proxyText), proxyTextMax)
	if _, err := io.ReadFull(from, first); err != nil {
		return netip.AddrPort{}, err
	}
	switch string(first) {
	case proxyText:
		return readProxyText(from, first)
	case proxySignature[:len(first)]:
		return readProxyBinary(io.MultiReader(bytes.NewReader(first), from))
	}
	return netip.AddrPort{}, ErrProxyHeader
}

func readProxyText(from io.Reader, line []byte) (netip.AddrPort, error) {
	for !bytes.HasSuffix(line, []byte("\r\n")) {
		if len(line) == proxyTextMax {
			return netip.AddrPort{}, fmt.Errorf("%w: its line has no end", ErrProxyHeader)
		}
		line = append(line, 0)
		if _, err := io.ReadFull(from, line[len(line)-1:]); err != nil {
			return netip.AddrPort{}, err
		}
	}
	words := strings.Split(string(line[:len(line)-2]), " ")
	if words[1] == "UNKNOWN" {
		return netip.AddrPort{}, nil
	}
	if len(words) == 6 && (words[1] == "TCP4" || words[1] == "TCP6") {
		address, badAddress := netip.ParseAddr(words[2])
		port, badPort := strconv.ParseUint(words[4], 10, 16)
		if badAddress == nil && badPort == nil {
			return netip.AddrPortFrom(address.WithZone(""), uint16(port)), nil
		}
	}
	return netip.AddrPort{}, fmt.Errorf("%w: %q", ErrProxyHeader, line)
}

func readProxyBinary(from io.Reader) (netip.AddrPort, error) {
	var head [16]byte
	if _, err := io.ReadFull(from, head[:]); err != nil {
		return netip.AddrPort{}, err
	}
	command := head[12]
	family := head[13]
	length := int(binary.BigEndian.Uint16(head[14:]))
	var size, used int // of one address, and of both with their ports
	switch {
	case command == proxyRelayed && family == proxyTCP4:
		size = 4
	case command == proxyRelayed && family == proxyTCP6:
		size = 16
	}
	if size > 0 {
		used = 2*size + 4
	}
	if string(head[:12]) != proxySignature || command != proxyOwn && command != proxyRelayed || length < used {
		return netip.AddrPort{}, fmt.Errorf("%w: %x", ErrProxyHeader, head)
	}
	ends := make([]byte, used)
	if _, err := io.ReadFull(from, ends); err != nil {
		return netip.AddrPort{}, err
	}
	if _, err := io.CopyN(io.Discard, from, int64(length-used)); err != nil || used == 0 {
		return netip.AddrPort{}, err
	}
	address, _ := netip.AddrFromSlice(ends[:size])
	return netip.AddrPortFrom(address, binary.BigEndian.Uint16(ends[2*size:])), nil
}
