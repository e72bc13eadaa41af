//go:build !linux

package node

import (
	"errors"
	"net/netip"
)

func defaultGateways() ([]netip.Addr, error) { return nil, errors.ErrUnsupported }
