// Package identity records whose data directory this is, where the other nodes were, and which are up.
//
// A starting node needs the first two before it can read the catalog. Identity is the
// content of node.json, and Store holds it while the node runs. AddressBook is the
// content of nodes.json. Presence follows the links. The package talks to no other node.
//
// Invariants:
//
//   - A change of the identity is durable before anybody sees it.
//   - A damaged identity stops the start. A damaged address is only forgotten.
package identity
