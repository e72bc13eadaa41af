package node

import (
	"net/netip"
	"syscall"
)

// defaultGateways returns the next hops of the default routes, for IPv4 and IPv6.
func defaultGateways() (gateways []netip.Addr, _ error) {
	table, err := syscall.NetlinkRIB(syscall.RTM_GETROUTE, syscall.AF_UNSPEC)
	if err != nil {
		return nil, err
	}
	routes, err := syscall.ParseNetlinkMessage(table)
	for _, route := range routes {
		const prefixLengthAt = 1 // in struct rtmsg
		if route.Header.Type != syscall.RTM_NEWROUTE || route.Data[prefixLengthAt] != 0 {
			continue
		}
		attributes, err := syscall.ParseNetlinkRouteAttr(&route)
		if err != nil {
			return nil, err
		}
		for _, a := range attributes {
			if address, ok := netip.AddrFromSlice(a.Value); ok && a.Attr.Type == syscall.RTA_GATEWAY {
				gateways = append(gateways, address)
			}
		}
	}
	return gateways, err
}
