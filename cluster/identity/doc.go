// Package identity records whose data directory this is, and where the other nodes were.
//
// A starting node needs both answers before it can read the catalog. Identity is the
// content of node.json, and Store holds it while the node runs. AddressBook is the
// content of nodes.json. The package talks to no other node.
//
// Invariants:
//
//   - A change of the identity is durable before anybody sees it.
//   - A damaged identity stops the start. A damaged address is only forgotten.
package identity
